//! Reads the probes and metrics of another zoobridge process.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Returns the response, with its status line and headers.
pub(crate) async fn get(address: SocketAddr, path: &str, max_bytes: u64) -> std::io::Result<String> {
    let mut stream = match zk_client::tunnel::connect(&address.ip().to_string(), address.port()) {
        Some(connecting) => connecting.await?,
        None => TcpStream::connect(address).await?,
    };
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.take(max_bytes).read_to_string(&mut response).await?;
    Ok(response)
}
