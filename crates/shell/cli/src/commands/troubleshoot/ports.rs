//! `consul troubleshoot ports`.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client::flag_or_env;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// The default ports of DNS, HTTP, HTTPS, gRPC, gRPC with TLS, LAN and WAN gossip, and RPC.
const DEFAULT_PORTS: [u16; 8] = [8600, 8500, 8501, 8502, 8503, 8301, 8302, 8300];
const MAX_PORTS: usize = 256;
/// Time allowed for each address of the host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Ports {
    host: String,
    ports: String,
}

impl Subcommand for Ports {
    const PAGE: HelpPage = HelpPage {
        path: "troubleshoot ports",
        synopsis: "Check which TCP ports of a host are reachable",
        usage: &["[options]"],
        about: &[
            "Open a TCP connection to each of an agent's default ports, and report the result:",
            "$ consul troubleshoot ports -host 10.0.0.5",
            "To check other ports:",
            "$ consul troubleshoot ports -host 10.0.0.5 -ports 8443,21000",
            "As in Consul, the exit code is 0 even if a port is closed.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(
            &mut self.host,
            "host",
            "Name or IP address of the host. Default: the host in CONSUL_HTTP_ADDR.",
        );
        set.string(
            &mut self.ports,
            "ports",
            "Comma-separated ports. Default: 8300 to 8302, 8500 to 8503, and 8600.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let address = flag_or_env(&Some(self.host), call.environment, "CONSUL_HTTP_ADDR");
        let host = address.as_deref().and_then(host_of).ok_or_else(|| {
            Failure::new("-host is required, unless CONSUL_HTTP_ADDR names a host")
        })?;
        let ports = parse_ports(&self.ports)?;
        let addresses = lookup_host((host, 0)).await.context(&format!("Error resolving {host}"))?;
        let ips: Vec<IpAddr> = addresses.map(|address| address.ip()).collect();
        let mut attempts = JoinSet::new();
        for (position, port) in ports.into_iter().enumerate() {
            let ips = ips.clone();
            attempts.spawn(async move { (position, port, is_open(&ips, port).await) });
        }
        let mut results = attempts.join_all().await;
        results.sort_unstable();
        Ok(Report::lines(results.into_iter().map(|(_, port, is_open)| if is_open {
format!("TCP: Port {port} on {host} is open.")
} else {
format!(
                "TCP: Port {port} on {host} is closed, unreachable, or the connection timed out."
            )
})))
    }
}

async fn is_open(ips: &[IpAddr], port: u16) -> bool {
    for ip in ips {
        let connecting = TcpStream::connect(SocketAddr::new(*ip, port));
        if let Ok(Ok(_)) = timeout(CONNECT_TIMEOUT, connecting).await {
            return true;
        }
    }
    false
}

/// Returns the host of a URL, of `host:port`, or of a bare name or IP address.
fn host_of(address: &str) -> Option<&str> {
    let rest = match address.split_once("://") {
        Some(("http" | "https", rest)) => rest,
        Some(_) => return None,
        None => address,
    };
    // Credentials are dropped first, because a password may contain a slash.
    let authority = rest.rsplit('@').next()?.split('/').next()?;
    let host = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once(']')?.0,
        None if authority.parse::<IpAddr>().is_ok() => authority,
        None => authority.split(':').next()?,
    };
    Some(host).filter(|host| !host.is_empty())
}

fn parse_ports(list: &str) -> Result<Vec<u16>, Failure> {
    if list.is_empty() {
        return Ok(DEFAULT_PORTS.to_vec());
    }
    if list.split(',').count() > MAX_PORTS {
        return Err(Failure::new(format!("-ports lists more than {MAX_PORTS} ports; split it")));
    }
    let parse = |text: &str| {
        text.trim().parse::<u16>().ok().filter(|port| *port != 0).ok_or_else(|| {
            Failure::new(format!("Invalid -ports: {text:?} is not a number from 1 to 65535"))
        })
    };
    list.split(',').map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_host_in_every_form_of_address() {
        for (address, host) in [
            ("consul.example", Some("consul.example")),
            ("https://user:a/b@consul.example:8501/prefix", Some("consul.example")),
            ("10.0.0.5:8500", Some("10.0.0.5")),
            ("[::1]:8500", Some("::1")),
            ("::1", Some("::1")),
            ("unix:///run/consul.sock", None),
            (":8500", None),
        ] {
            assert_eq!(host_of(address), host, "{address}");
        }
    }

    #[test]
    fn rejects_invalid_port_lists() {
        assert_eq!(parse_ports("80, 443").unwrap(), [80, 443]);
        for list in ["0", "65536", "80,", "http", &["1"; MAX_PORTS + 1].join(",")] {
            assert!(parse_ports(list).is_err(), "{list}");
        }
    }
}
