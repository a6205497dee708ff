//! Applications for TCP, HTTP/1 and HTTP/2 that record what arrives, and their callers.
//!
//! A request has a unique number and the length of the response, and is a POST in HTTP. The
//! response has the name of the application's host, padded with spaces to that length.

mod application;
mod load;

use std::fmt;

use product_tests::hosts::Host;

pub(crate) use application::{Applications, Behavior, repeated_requests};
pub(crate) use load::{Call, Load};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Tcp,
    Http1,
    Http2,
}

impl Protocol {
    pub(crate) const ALL: [Self; 3] = [Self::Tcp, Self::Http1, Self::Http2];

    /// Returns the name of the protocol in a config entry, which is also that of its service.
    pub(crate) const fn service(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Http1 => "http",
            Self::Http2 => "http2",
        }
    }

    const fn application_port(self) -> u16 {
        9010 + self as u16
    }

    pub(crate) const fn upstream_port(self) -> u16 {
        9110 + self as u16
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Tcp => "TCP",
            Self::Http1 => "HTTP/1",
            Self::Http2 => "HTTP/2",
        })
    }
}

pub(crate) fn write_entry(server: &Host, entry: &serde_json::Value) {
    server.write("entry.json", &entry.to_string());
    server.ok("consul config write entry.json");
}

/// Sets the protocols of the services, and lets the local `web` and that of `peer` call them.
pub(crate) fn configure(server: &Host, peer: Option<&str>) {
    for name in Protocol::ALL.map(Protocol::service) {
        let entry = serde_json::json!({"Kind": "service-defaults", "Name": name, "Protocol": name});
        write_entry(server, &entry);
        server.ok(&format!("consul intention create -allow web {name}"));
        if let Some(peer) = peer {
            server.ok(&format!("consul services export -name {name} -consumer-peers {peer}"));
            server.ok(&format!("consul intention create -allow peer:{peer}/web {name}"));
        }
    }
}

/// Starts the sidecar of `web`, whose upstreams are the services of `peer` or the local ones.
pub(crate) fn start_caller(host: &Host, peer: Option<&str>) {
    let prefix = peer.map(|peer| format!("peer:{peer}/")).unwrap_or_default();
    let flags = Protocol::ALL
        .map(|it| format!("-upstream {prefix}{}:{}", it.service(), it.upstream_port()));
    host.start(&format!("consul connect run web {}", flags.join(" "))).wait_ready();
}

/// Runs `task` on a new thread in the network of `host`.
fn spawn_on(host: &Host, task: impl Future<Output = ()> + Send + 'static) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    host.inside(|| drop(std::thread::spawn(move || runtime.block_on(task))));
}
