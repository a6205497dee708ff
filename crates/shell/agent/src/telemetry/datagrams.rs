//! Sends metrics over UDP to a host name that resolves to several addresses, such as `localhost`.

use std::{io, net::SocketAddr};

use tokio::net::UdpSocket;

/// Sends `packet` to the first address that does not immediately reject it, and returns the socket
/// used.
///
/// The search starts at index `next`, and advances `next` past the address used. A rejection by a
/// remote host is reported only on a later send; because `next` has advanced, the following search
/// then starts with a different address.
pub(super) async fn send_to_first_reachable(
    addresses: &[SocketAddr],
    next: &mut usize,
    packet: &[u8],
) -> io::Result<UdpSocket> {
    let mut failure = io::Error::from(io::ErrorKind::NotFound);
    for remaining in (0..addresses.len()).rev() {
        let position = *next % addresses.len();
        *next = position + 1;
        match send(addresses[position], packet).await {
            Ok(socket) if remaining == 0 || matches!(socket.take_error(), Ok(None)) => {
                return Ok(socket);
            }
            Ok(_) => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn send(address: SocketAddr, packet: &[u8]) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(address).await?;
    socket.send(packet).await?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn skips_addresses_without_a_listener() {
        let daemon = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        // A connected socket holds its port but rejects packets from other senders.
        let rejecting = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        rejecting.connect(daemon.local_addr().unwrap()).await.unwrap();
        let addresses = [&rejecting, &daemon].map(|socket| socket.local_addr().unwrap());
        let socket = send_to_first_reachable(&addresses, &mut 0, b"a:1|c\n").await.unwrap();
        assert_eq!(socket.peer_addr().unwrap(), addresses[1]);
        assert_eq!(daemon.recv(&mut [0; 10]).await.unwrap(), 6);
        assert!(send_to_first_reachable(&[], &mut 0, b"").await.is_err());
    }
}
