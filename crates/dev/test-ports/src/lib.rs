//! Ports for test servers that start late or restart. A port from binding port 0 does not work for them: while it is
//! closed, the kernel may give it to another test or to an outgoing connection.

use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::ops::Range;

/// Below the ephemeral range.
const PORTS: Range<u16> = 11_000..14_000;

/// Reserves a TCP port on the loopback address until this process exits.
///
/// # Panics
/// All ports are in use.
#[must_use]
pub fn reserve() -> SocketAddr {
    for port in PORTS {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        // The UDP port of the same number is a lock between threads and processes.
        if let Ok(lock) = UdpSocket::bind(address)
            && TcpStream::connect(address).is_err()
        {
            std::mem::forget(lock);
            return address;
        }
    }
    panic!("all ports in {PORTS:?} are in use")
}
