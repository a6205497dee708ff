//! Tests the listener through which the source calls, if it is in this agent's network namespace.

use std::{
    fs::File,
    io::{self, BufRead, BufReader},
    net::SocketAddr,
    path::Path,
    time::Duration,
};

use mesh::{BindAddress, HostPort};
use socket2::{Domain, Socket, Type};
use tokio::task::spawn_blocking;
use troubleshoot::{
    call::{
        Stopped,
        dial::TIMEOUT,
        listener::{self, Entrance},
    },
    report::Finding,
};

use super::{request, tracer::Tracer};

/// Checks the listener of a proxy on this machine, and sends the operator's request through it.
pub(super) async fn check(
    tracer: &mut Tracer<'_>,
    entrance: &Entrance,
    public_port: u16,
) -> Result<(), Stopped> {
    let owned = entrance.clone();
    let inspected = spawn_blocking(move || inspect(&owned, public_port)).await;
    let (address, finding) = inspected.unwrap_or_default();
    let finding = finding.map(|it| it.on_host(tracer.vantage().node));
    tracer.trail.extend(finding)?;
    if let Some((address, path)) = address.zip(tracer.request.path.as_ref())
        && tracer.path.exchange.is_none()
    {
        let address = HostPort { address: address.ip().to_string().into(), port: address.port() };
        tracer.path.exchange = Some(Box::pin(request::send(address, path, Some(entrance))).await);
    }
    Ok(())
}

/// Returns the address at which the listener accepts connections, and any fault.
fn inspect(entrance: &Entrance, public_port: u16) -> (Option<SocketAddr>, Option<Finding>) {
    let sockets = listening_sockets();
    if let BindAddress::Unix { path, .. } = &entrance.address {
        let is_missing = sockets.iter().any(|it| it.port() == public_port)
            && path.starts_with('/')
            && matches!(Path::new(&**path).try_exists(), Ok(false));
        return (None, is_missing.then(|| listener::missing_socket(path)));
    }
    // Dial the listener only if it is a socket of this machine, because a registration can name any
    // address.
    let Some(bound) = entrance.socket_address().filter(|it| sockets.contains(it)) else {
        return (None, None);
    };
    let address = listener::dial_address(bound);
    match half_open(address) {
        Ok(()) => (Some(address), listener::shared(bound, public_port, &sockets)),
        Err(error) => (None, Some(listener::unreachable(address, &error.to_string()))),
    }
}

pub(super) fn listening_sockets() -> Vec<SocketAddr> {
    let files = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(File::open);
    // Stop at the first socket that does not listen. The kernel lists the listening sockets first,
    // so the established connections need not be read.
    let read = |file| {
        BufReader::new(file).lines().skip(1).map_while(|it| listener::parse_listening(&it.ok()?))
    };
    files.flat_map(read).collect()
}

/// Resets a connection before the last ACK of its handshake. The proxy never accepts it, and so
/// neither forwards it nor counts it as a call.
pub(super) fn half_open(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_quickack(false)?;
    socket.set_linger(Some(Duration::ZERO))?;
    socket.connect_timeout(&address.into(), TIMEOUT)
}
