//! Exchanges a raw DNS message with a loopback server.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use crate::poll::{self, WAIT_TIMEOUT};

/// Time to wait for a response before resending the query.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Sends a query over UDP, retrying on timeout like a real client.
pub fn query_udp(port: u16, question: &[u8]) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_read_timeout(Some(RETRY_INTERVAL))?;
    socket.connect((Ipv4Addr::LOCALHOST, port))?;
    let mut response = vec![0; usize::from(u16::MAX)];
    let length = poll::until(WAIT_TIMEOUT, || {
        socket.send(question)?;
        socket.recv(&mut response)
    })?;
    response.truncate(length);
    Ok(response)
}

/// Sends a length-prefixed query over TCP.
pub fn query_tcp(port: u16, question: &[u8]) -> io::Result<Vec<u8>> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, WAIT_TIMEOUT)?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
    let length = u16::try_from(question.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], question].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut response = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut response)?;
    Ok(response)
}
