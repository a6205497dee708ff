//! UDP checks, which fail if the target rejects a datagram. Most servers ignore an empty datagram,
//! so the absence of a response counts as passing.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use model::Str;
use tokio::net::{UdpSocket, lookup_host};

use crate::{
    Outcome,
    dial::{describe_io_error, with_default_host},
};

/// Time to wait for an ICMP port-unreachable error from the target host.
const ICMP_WAIT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UdpProbe {
    /// Target address, as `host:port`.
    pub(crate) address: Str,
}

impl UdpProbe {
    /// Sends an empty datagram and waits for a response or an ICMP error.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        let address = &self.address;
        let timed_out =
            || Err(io::Error::new(io::ErrorKind::TimedOut, "name resolution timed out"));
        let sent = tokio::time::timeout(timeout, self.send_datagram())
            .await
            .unwrap_or_else(|_| timed_out());
        let result = match sent {
            Ok(socket) => {
                let response = async { socket.recv(&mut [0]).await };
                let received = tokio::time::timeout(timeout.min(ICMP_WAIT), response).await;
                received.unwrap_or(Ok(0)).map(drop)
            }
            Err(error) => Err(error),
        };
        match result {
            Err(error) => {
                Outcome::critical(format!("udp {address}: {}", describe_io_error(&error)))
            }
            Ok(()) => Outcome::passing(format!("UDP connect {address}: Success")),
        }
    }

    /// Sends an empty datagram and returns the connected socket.
    async fn send_datagram(&self) -> io::Result<UdpSocket> {
        let target = lookup_host(&*with_default_host(&self.address)).await?.next();
        let target = target.ok_or_else(|| io::Error::other("no such host"))?;
        let local_addr: SocketAddr = match target {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let socket = UdpSocket::bind(local_addr).await?;
        socket.connect(target).await?;
        socket.send(&[]).await?;
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run(address: &str) -> Outcome {
        UdpProbe { address: address.into() }.run(Duration::from_secs(10)).await
    }

    #[tokio::test]
    async fn fails_only_when_port_is_unreachable() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let success = Outcome::passing(format!("UDP connect {address}: Success"));
        let responder = async {
            let (_, client) = socket.recv_from(&mut [0]).await.unwrap();
            socket.send_to(b"x", client).await.unwrap();
        };
        assert_eq!(tokio::join!(run(&address), responder).0, success);
        assert_eq!(run(&address).await, success);
        let address = format!("127.0.0.1:{}", product_tests::ports::free_port());
        let refused = Outcome::critical(format!("udp {address}: connection refused"));
        assert_eq!(run(&address).await, refused);
    }
}
