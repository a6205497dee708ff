//! Socket binding with dual-stack wildcard addresses and TCP keepalive.

use std::{
    io,
    net::{Ipv6Addr, SocketAddr, TcpListener},
    time::Duration,
};

use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};

/// TCP keepalive idle time and probe interval. Routers and load balancers drop idle connections,
/// and a blocking query is idle for minutes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
/// Size of the listen backlog.
const BACKLOG: i32 = 1_024;

/// Binds a non-blocking TCP listener with keepalive enabled.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind(address, Type::STREAM, Protocol::TCP, |socket| {
        // Allow binding while connections of a previous agent process are still in `TIME_WAIT`.
        socket.set_reuse_address(true)
    })?;
    // Accepted sockets inherit the keepalive settings.
    let keepalive =
        TcpKeepalive::new().with_time(KEEPALIVE_INTERVAL).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(&socket).set_tcp_keepalive(&keepalive)?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Binds a socket after `prepare` has set its options. `0.0.0.0` and `::` both mean all addresses
/// of the machine, of either family.
pub(crate) fn bind(
    address: SocketAddr,
    kind: Type,
    protocol: Protocol,
    prepare: impl Fn(&Socket) -> io::Result<()>,
) -> io::Result<Socket> {
    let bind_to = |address: SocketAddr| {
        let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
        if address.ip().is_unspecified() && address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        prepare(&socket)?;
        socket.bind(&address.into())?;
        Ok(socket)
    };
    if address.ip().is_unspecified() && address.is_ipv4() {
        match bind_to((Ipv6Addr::UNSPECIFIED, address.port()).into()) {
            // Fall back to IPv4 if IPv6 is unavailable, or if another process holds the port for
            // IPv6 only.
            Err(error) if is_ipv6_unavailable(&error) => {}
            bound => return bound,
        }
    }
    bind_to(address)
}

fn is_ipv6_unavailable(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let errno = [Errno::AFNOSUPPORT, Errno::ADDRNOTAVAIL, Errno::PROTONOSUPPORT, Errno::ADDRINUSE];
    errno.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use super::*;

    fn require_ipv6() {
        if let Err(error) = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)) {
            project::skip(&format!("IPv6 is unavailable: {error}"));
        }
    }

    #[test]
    fn falls_back_to_ipv4_when_ipv6_port_is_taken() {
        require_ipv6();
        let other = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP)).unwrap();
        other.set_only_v6(true).unwrap();
        other.bind(&SocketAddr::from((Ipv6Addr::LOCALHOST, 0)).into()).unwrap();
        other.listen(1).unwrap();
        let port = other.local_addr().unwrap().as_socket().unwrap().port();
        assert!(listen((Ipv4Addr::UNSPECIFIED, port).into()).is_ok());
    }

    #[test]
    fn wildcard_is_dual_stack_with_keepalive() {
        let listener = listen((Ipv4Addr::UNSPECIFIED, 0).into()).unwrap();
        let port = listener.local_addr().unwrap().port();
        listener.set_nonblocking(false).unwrap();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        let (accepted, client) = listener.accept().unwrap();
        assert_eq!(client.ip().to_canonical(), Ipv4Addr::LOCALHOST);
        let accepted = SockRef::from(&accepted);
        assert!(accepted.keepalive().unwrap());
        assert_eq!(accepted.tcp_keepalive_time().unwrap(), KEEPALIVE_INTERVAL);
        require_ipv6();
        TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
        assert_eq!(listener.accept().unwrap().1.ip(), Ipv6Addr::LOCALHOST);
    }
}
