//! Handles clients that reach the per-address connection limit. Logs a warning that names the
//! endpoint and user agent with the most connections, and keeps serving the local CLI so that
//! operators can diagnose the cause.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use agent::{Connections, LastRequest};
use failures::Failure;
use tokio::{net::TcpStream, time::Instant};

use crate::routes::endpoint_path;

/// Extra connections allowed per address beyond its limit, for the local CLI and for delivering 429
/// responses.
pub(crate) const RESERVED_CONNECTIONS: usize = 20;
/// Minimum interval between warnings about the same address.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Timeout for peeking at the request head of a possible CLI client.
const PEEK_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_PEEK_BYTES: usize = 4096;
/// Lowercase prefix of the `User-Agent` header line that the Proconsul CLI sends.
const CLI_USER_AGENT: &str = "user-agent: proconsul/";

/// Logs a rate-limited warning that names the endpoint and user agent that hold the most
/// connections from `address`.
pub(crate) fn warn_limit_reached(connections: &Connections, address: IpAddr, limit: usize) {
    if connections.should_warn(address, Instant::now(), LOG_INTERVAL) {
        let address = address.to_canonical();
        failures::raise!(
            warn,
            Failure::Connections,
            address,
            "{address} {}",
            summarize_usage(&connections.last_requests(address), limit)
        );
    }
}

/// Summarizes connection usage, e.g. `holds 200 HTTP connections (limit 200), most of them GET
/// /v1/kv/ by cron/1.0`.
fn summarize_usage(requests: &[LastRequest], limit: usize) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for usage in requests {
        *counts
            .entry((&usage.method, endpoint_path(&usage.path), &usage.user_agent))
            .or_default() += 1;
    }
    let top = counts.into_iter().max_by_key(|(_, count)| *count);
    let top = match top {
        Some(((method, _, _), _)) if method.is_empty() => "with no request sent".to_owned(),
        Some(((method, path, program), _)) if program.is_empty() => format!("{method} {path}"),
        Some(((method, path, program), _)) => {
            format!("{method} {path} by {}", program.escape_debug())
        }
        None => return format!("reached the limit of {limit} HTTP connections"),
    };
    format!("holds {} HTTP connections (limit {limit}), most of them {top}", requests.len())
}

/// Returns `true` if the client is on this host.
fn is_local(stream: &TcpStream) -> bool {
    let ends = [stream.local_addr(), stream.peer_addr()].map(|end| end.map(|end| end.ip()));
    matches!(ends, [Ok(local), Ok(client)] if local == client)
}

/// Returns `true` if the connection carries a non-blocking request from the Proconsul CLI on this
/// host. Peeks at the stream without consuming input.
pub(crate) async fn is_local_cli(stream: &TcpStream) -> bool {
    if !is_local(stream) {
        return false;
    }
    let mut head = vec![0; MAX_PEEK_BYTES];
    let peeked = tokio::time::timeout(PEEK_TIMEOUT, stream.peek(&mut head)).await;
    let Ok(Ok(size)) = peeked else { return false };
    is_nonblocking_cli_request(&String::from_utf8_lossy(&head[..size]))
}

fn is_nonblocking_cli_request(head: &str) -> bool {
    let mut lines = head.lines();
    let target = lines.next().unwrap_or_default();
    let is_blocking = ["index=", "/v1/agent/monitor", "/v1/agent/connect/proxy-config"]
        .iter()
        .any(|part| target.contains(part));
    !is_blocking && lines.any(|line| line.to_ascii_lowercase().starts_with(CLI_USER_AGENT))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last_request(method: &str, path: &str, program: &str) -> LastRequest {
        LastRequest { method: method.into(), path: path.into(), user_agent: program.into() }
    }

    #[test]
    fn reports_most_frequent_endpoint_without_key() {
        let cron = || last_request("GET", "/v1/kv/secret", "cron/1.0");
        let other = || last_request("GET", "/v1/kv/another", "cron/1.0");
        let requests =
            [last_request("PUT", "/v1/kv/a", "x"), cron(), other(), LastRequest::default()];
        let expected = "holds 4 HTTP connections (limit 4), most of them GET /v1/kv/ by cron/1.0";
        assert_eq!(summarize_usage(&requests, 4), expected);
        let idle = "holds 1 HTTP connections (limit 1), most of them with no request sent";
        assert_eq!(summarize_usage(&[LastRequest::default()], 1), idle);
        let escaped = summarize_usage(&[last_request("GET", "/x", "a\nb")], 1);
        assert!(escaped.ends_with("GET (unknown path) by a\\nb"), "{escaped}");
    }

    #[test]
    fn recognizes_only_nonblocking_cli_requests() {
        let head = |target: &str, name: &str| {
            is_nonblocking_cli_request(&format!(
                "GET {target} HTTP/1.1\r\nHost: x\r\nUser-Agent: {name}\r\n\r\n"
            ))
        };
        assert!(head("/v1/agent/members", "proconsul/0.1.0"));
        assert!(!head("/v1/agent/members", "curl/8"));
        assert!(!head("/v1/kv/a?index=7", "proconsul/0.1.0"));
        assert!(!head("/v1/agent/monitor", "proconsul/0.1.0"));
        assert!(!is_nonblocking_cli_request(""));
    }
}
