//! Handles a client address that reaches its connection limit: logs the main consumer, and keeps
//! serving the local CLI so that operators can diagnose the cause.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use agent::{Connections, Use};
use tokio::{net::TcpStream, time::Instant};

use crate::routes::endpoint_of;

/// Extra connections allowed per address beyond its limit, for the local CLI and for delivering 429
/// responses.
pub(crate) const KEPT: usize = 20;
/// Minimum interval between warnings about the same address.
const PAUSE: Duration = Duration::from_secs(60);
/// Timeout for peeking at the request head of a possible CLI client.
const HEAD_PATIENCE: Duration = Duration::from_secs(1);
const LONGEST_HEAD: usize = 4096;
/// Lowercase `User-Agent` header prefix of our CLI.
const COMMAND: &str = "user-agent: proconsul/";

/// Logs a rate-limited warning that names the main consumer of the connections from `address`.
pub(crate) fn report(connections: &Connections, address: IpAddr, limit: usize) {
    if connections.may_tell(address, Instant::now(), PAUSE) {
        let address = address.to_canonical();
        tracing::warn!("{address} {}", described(&connections.uses(address), limit));
    }
}

/// Summarizes connection usage, e.g. `holds 200 HTTP connections (limit 200), most of them GET
/// /v1/kv/ by cron/1.0`.
fn described(uses: &[Use], limit: usize) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for used in uses {
        *counts.entry((&used.method, endpoint_of(&used.path), &used.program)).or_default() += 1;
    }
    let most = counts.into_iter().max_by_key(|(_, count)| *count);
    let most = match most {
        Some(((method, _, _), _)) if method.is_empty() => "without any request".to_owned(),
        Some(((method, path, program), _)) if program.is_empty() => format!("{method} {path}"),
        Some(((method, path, program), _)) => {
            format!("{method} {path} by {}", program.escape_debug())
        }
        None => return format!("may hold {limit} HTTP connections"),
    };
    format!("holds {} HTTP connections (limit {limit}), most of them {most}", uses.len())
}

/// Returns `true` if the client is on this host.
fn is_local(stream: &TcpStream) -> bool {
    let ends = [stream.local_addr(), stream.peer_addr()].map(|end| end.map(|end| end.ip()));
    matches!(ends, [Ok(own), Ok(client)] if own == client)
}

/// Returns `true` if the client is our CLI on this host with a non-blocking request. Only peeks at
/// the stream.
pub(crate) async fn is_command(stream: &TcpStream) -> bool {
    if !is_local(stream) {
        return false;
    }
    let mut head = vec![0; LONGEST_HEAD];
    let peeked = tokio::time::timeout(HEAD_PATIENCE, stream.peek(&mut head)).await;
    let Ok(Ok(size)) = peeked else { return false };
    asks_at_once(&String::from_utf8_lossy(&head[..size]))
}

fn asks_at_once(head: &str) -> bool {
    let mut lines = head.lines();
    let target = lines.next().unwrap_or_default();
    let waits = target.contains("index=") || target.contains("/v1/agent/monitor");
    !waits && lines.any(|line| line.to_ascii_lowercase().starts_with(COMMAND))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(method: &str, path: &str, program: &str) -> Use {
        Use { method: method.into(), path: path.into(), program: program.into() }
    }

    #[test]
    fn reports_most_frequent_endpoint_without_key() {
        let cron = || used("GET", "/v1/kv/secret", "cron/1.0");
        let other = || used("GET", "/v1/kv/another", "cron/1.0");
        let uses = [used("PUT", "/v1/kv/a", "x"), cron(), other(), Use::default()];
        let expected = "holds 4 HTTP connections (limit 4), most of them GET /v1/kv/ by cron/1.0";
        assert_eq!(described(&uses, 4), expected);
        let silent = "holds 1 HTTP connections (limit 1), most of them without any request";
        assert_eq!(described(&[Use::default()], 1), silent);
        let odd = described(&[used("GET", "/x", "a\nb")], 1);
        assert!(odd.ends_with("GET another path by a\\nb"), "{odd}");
    }

    #[test]
    fn recognizes_only_nonblocking_cli_requests() {
        let head = |target: &str, name: &str| {
            asks_at_once(&format!("GET {target} HTTP/1.1\r\nHost: x\r\nUser-Agent: {name}\r\n\r\n"))
        };
        assert!(head("/v1/agent/members", "proconsul/0.1.0"));
        assert!(!head("/v1/agent/members", "curl/8"));
        assert!(!head("/v1/kv/a?index=7", "proconsul/0.1.0"));
        assert!(!head("/v1/agent/monitor", "proconsul/0.1.0"));
        assert!(!asks_at_once(""));
    }
}
