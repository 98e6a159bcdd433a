//! Reads the probes and metrics of another zoobridge process.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::Pod;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Returns the response, with its status line and headers.
pub(crate) async fn get(address: SocketAddr, path: &str, max_bytes: u64) -> std::io::Result<String> {
    let stream = match zk_client::tunnel::connect(&address.ip().to_string(), address.port()) {
        Some(connecting) => connecting.await?,
        None => TcpStream::connect(address).await?,
    };
    request(stream, address, path, max_bytes).await
}

/// Like [`get`], on an open connection.
pub(crate) async fn request(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    address: SocketAddr,
    path: &str,
    max_bytes: u64,
) -> std::io::Result<String> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.take(max_bytes).read_to_string(&mut response).await?;
    Ok(response)
}

/// The address of the pod's port with this name.
pub(crate) fn pod_address(pod: &Pod, name: &str) -> Option<SocketAddr> {
    let mut ports =
        pod.spec.as_ref()?.containers.iter().flat_map(|container| container.ports.iter().flatten());
    let port = ports.find(|port| port.name.as_deref() == Some(name))?;
    Some(SocketAddr::new(
        pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?,
        port.container_port.try_into().ok()?,
    ))
}
