//! Embeds a ZooKeeper server in a program, and serves on the loopback until Ctrl-C.
//!
//! ```sh
//! cargo run --example embedded_server -- data
//! ```

use std::io::Write;

use anyhow::Context;
use zab::{Server, ServerConfig};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let data_dir = std::env::args_os().nth(1).context("name the data directory")?;
    let server = Server::start(ServerConfig::local(data_dir.into())).await?;
    writeln!(std::io::stdout(), "connect with: zkCli.sh -server {}", server.client_address())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted?,
        () = server.ended() => {}
    }
    Ok(server.stop().await?)
}
