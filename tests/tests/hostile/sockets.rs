//! Raw TCP clients that can connect from any loopback address.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};

use product_tests::poll::WAIT_TIMEOUT;
use socket2::{Domain, Socket, Type};

pub(crate) fn connect(port: u16) -> TcpStream {
    connect_from(Ipv4Addr::LOCALHOST, port).unwrap()
}

/// Connects to a loopback port from the loopback address `source`.
pub(crate) fn connect_from(source: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::from((source, 0)).into())?;
    socket.connect_timeout(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into(), WAIT_TIMEOUT)?;
    socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
    socket.set_write_timeout(Some(WAIT_TIMEOUT))?;
    Ok(socket.into())
}

/// Sends bytes on a new connection and reads until the other side closes.
pub(crate) fn send_raw_request(port: u16, request: &[u8]) -> String {
    let mut stream = connect(port);
    stream.write_all(request).unwrap();
    read_until_closed(&mut stream)
}

/// Reads until the peer closes the connection. A reset counts as a close.
pub(crate) fn read_until_closed(stream: &mut TcpStream) -> String {
    let mut response = Vec::new();
    if let Err(error) = stream.read_to_end(&mut response) {
        assert_ne!(
            error.kind(),
            io::ErrorKind::WouldBlock,
            "the connection is still open after {WAIT_TIMEOUT:?}"
        );
    }
    String::from_utf8_lossy(&response).into_owned()
}

/// Sends `chunk` repeatedly until a write fails or the byte limit is reached. Returns the bytes
/// sent and the response.
pub(crate) fn flood(stream: &mut TcpStream, chunk: &[u8], max_bytes: u64) -> (u64, String) {
    let mut sent = 0;
    while sent < max_bytes && stream.write_all(chunk).is_ok() {
        sent += chunk.len() as u64;
    }
    (sent, read_until_closed(stream))
}
