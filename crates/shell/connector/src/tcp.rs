//! Happy Eyeballs (RFC 8305): connects to a name with several addresses, some of which may be
//! unreachable.

use std::{
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::{
    net::{TcpStream, ToSocketAddrs, lookup_host},
    time::sleep,
};

/// Delay before starting a concurrent connection attempt to the next address.
pub const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Resolves `target` and connects to the first of its addresses that accepts a connection.
///
/// # Errors
/// Returns the resolver's error, or the first connection error if all addresses fail.
pub async fn connect(target: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses = interleave_families(lookup_host(target).await?.collect());
    race_connections(addresses, TcpStream::connect).await
}

/// Like [`connect`], but never to a link-local address, whatever name resolves to it. Diagnostic
/// probes use it: another party chooses their target, and on a cloud machine that range holds the
/// metadata service.
///
/// # Errors
/// Also fails if `target` has only link-local addresses.
pub async fn connect_routable(target: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses = without_link_local(lookup_host(target).await?.collect())?;
    race_connections(interleave_families(addresses), TcpStream::connect).await
}

fn without_link_local(mut addresses: Vec<SocketAddr>) -> io::Result<Vec<SocketAddr>> {
    addresses.retain(|address| match address.ip().to_canonical() {
        IpAddr::V4(ip) => !ip.is_link_local(),
        IpAddr::V6(ip) => !ip.is_unicast_link_local(),
    });
    let error =
        || io::Error::new(io::ErrorKind::Unsupported, "link-local addresses are not dialed");
    if addresses.is_empty() { Err(error()) } else { Ok(addresses) }
}

async fn race_connections<S, F>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<S>
where
    F: Future<Output = io::Result<S>>,
{
    let attempts: Vec<F> = addresses.into_iter().map(connect).collect();
    let result = race(attempts, ATTEMPT_DELAY).await;
    result.unwrap_or_else(|| Err(io::Error::new(io::ErrorKind::NotFound, "no such host")))
}

/// Starts the next attempt after `delay` or a failure, while the earlier ones keep running.
/// Returns the first success, or else the first error, or `None` if there are no attempts.
pub async fn race<T, E, F>(attempts: Vec<F>, delay: Duration) -> Option<Result<T, E>>
where
    F: Future<Output = Result<T, E>>,
{
    let mut next = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failure = None;
    loop {
        running.extend(next.next());
        let has_more = next.len() > 0;
        tokio::select! {
            biased;
            result = running.next() => match result {
                Some(Ok(winner)) => return Some(Ok(winner)),
                Some(Err(error)) => failure = failure.or(Some(error)),
                None => return failure.map(Err),
            },
            () = sleep(delay), if has_more => {}
        }
    }
}

/// Interleaves IPv4 and IPv6 addresses, because often all addresses of one family are unreachable.
/// The family of the resolver's first address comes first.
fn interleave_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let Some(first) = addresses.first().copied() else { return addresses };
    let (preferred, fallback): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv4() == first.is_ipv4());
    let count = preferred.len().max(fallback.len());
    (0..count)
        .flat_map(|index| [preferred.get(index), fallback.get(index)])
        .flatten()
        .copied()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    /// Simulates a connection attempt whose outcome depends on the port. Port 1 hangs, port 2 is
    /// refused, and any other port connects after that number of milliseconds.
    async fn mock_connect(address: SocketAddr) -> io::Result<SocketAddr> {
        match address.port() {
            1 => std::future::pending().await,
            2 => Err(io::ErrorKind::ConnectionRefused.into()),
            delay => {
                sleep(Duration::from_millis(delay.into())).await;
                Ok(address)
            }
        }
    }

    async fn race_mock_connections(texts: &[&str]) -> (io::Result<u16>, u128) {
        let start = tokio::time::Instant::now();
        let result = race_connections(addresses(texts), mock_connect).await;
        (result.map(|address| address.port()), (tokio::time::Instant::now() - start).as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_address_costs_one_attempt_delay() {
        let (result, waited) =
            race_mock_connections(&["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:10"]).await;
        assert_eq!((result.unwrap(), waited), (10, 510));
        let (result, waited) = race_mock_connections(&["10.0.0.1:2", "10.0.0.2:10"]).await;
        assert_eq!((result.unwrap(), waited), (10, 10));
        // A slow attempt keeps running after the next attempt starts, and can still finish first.
        assert_eq!(race_mock_connections(&["10.0.0.1:300", "10.0.0.2:400"]).await.0.unwrap(), 300);
        let (refused, _) = race_mock_connections(&["10.0.0.1:2", "10.0.0.2:2"]).await;
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(race_mock_connections(&[]).await.0.unwrap_err().to_string(), "no such host");
    }

    #[test]
    fn removes_link_local_addresses() {
        let link_local = ["169.254.0.9:1", "[::ffff:169.254.0.9]:1", "[fe80::9]:1"];
        let error = without_link_local(addresses(&link_local)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        let mixed = addresses(&[link_local[0], "10.0.0.9:1", "[::1]:1"]);
        assert_eq!(without_link_local(mixed.clone()).unwrap(), mixed[1..]);
    }

    #[test]
    fn interleaves_address_families() {
        let all = ["[::1]:1", "[::1]:2", "[::1]:3", "1.1.1.1:1"];
        let expected = ["[::1]:1", "1.1.1.1:1", "[::1]:2", "[::1]:3"];
        assert_eq!(interleave_families(addresses(&all)), addresses(&expected));
        assert_eq!(interleave_families(Vec::new()), []);
    }
}
