//! Address and port keys.

use crate::key::Kind::{Port, String};
use crate::key::{Key, key};

/// Creates a key whose value is one or more addresses, optionally as templates.
const fn address_key(path: &'static str, doc: &'static str) -> Key {
    key(path, String, doc).templated()
}

pub(super) const KEYS: &[Key] = &[
    address_key("bind_addr", "Local address to bind for traffic between agents.")
        .default("0.0.0.0")
        .dev("127.0.0.1")
        .flags(&["bind"]),
    address_key(
        "advertise_addr",
        "Address advertised to other agents. Defaults to the bind address or, if that is a \
         wildcard address, to a private IP address of this host.",
    )
    .flags(&["advertise"]),
    address_key(
        "advertise_addr_wan",
        "Address advertised to other datacenters. Defaults to the address advertised to other \
         agents.",
    )
    .flags(&["advertise-wan"]),
    address_key("advertise_addr_ipv4", "IPv4 address for the node's `lan_ipv4` tagged address."),
    address_key("advertise_addr_ipv6", "IPv6 address for the node's `lan_ipv6` tagged address."),
    address_key(
        "advertise_addr_wan_ipv4",
        "IPv4 address for the node's `wan_ipv4` tagged address.",
    ),
    address_key(
        "advertise_addr_wan_ipv6",
        "IPv6 address for the node's `wan_ipv6` tagged address.",
    ),
    address_key("serf_lan", "Address to bind for LAN gossip; defaults to `bind_addr`.")
        .flags(&["serf-lan-bind"]),
    address_key("serf_wan", "Address to bind for WAN gossip; defaults to `bind_addr`.")
        .flags(&["serf-wan-bind"]),
    address_key(
        "client_addr",
        "Space-separated list of bind addresses for the HTTP, HTTPS, DNS and gRPC interfaces.",
    )
    .default("127.0.0.1")
    .flags(&["client"]),
    address_key(
        "addresses.http",
        "Bind addresses for the HTTP API, overriding `client_addr`. Also accepts \
         `unix:///path`.",
    ),
    address_key(
        "addresses.https",
        "Bind addresses for the HTTPS API, overriding `client_addr`. Also accepts \
         `unix:///path`.",
    ),
    address_key("addresses.dns", "Bind addresses for DNS, overriding `client_addr`."),
    address_key(
        "addresses.grpc",
        "Bind addresses for gRPC, overriding `client_addr`. Also accepts `unix:///path`.",
    ),
    address_key(
        "addresses.grpc_tls",
        "Bind addresses for gRPC over TLS, overriding `client_addr`. Also accepts \
         `unix:///path`.",
    ),
    key("ports.http", Port, "HTTP API port; -1 disables it.").default("8500").flags(&["http-port"]),
    key("ports.https", Port, "HTTPS API port; -1 disables it.")
        .default("-1")
        .flags(&["https-port"]),
    key("ports.dns", Port, "DNS port (UDP and TCP); -1 disables it.")
        .default("8600")
        .flags(&["dns-port"]),
    key(
        "ports.grpc",
        Port,
        "gRPC port for proxies; -1 disables it. Cluster peering also uses this port if the gRPC \
         TLS port is disabled.",
    )
    .default("-1")
    .dev("8502")
    .flags(&["grpc-port"]),
    key(
        "ports.grpc_tls",
        Port,
        "gRPC TLS port, used for cluster peering. Defaults to 8503 on servers; -1 disables it.",
    )
    .flags(&["grpc-tls-port"]),
    key("ports.server", Port, "Server RPC port; cannot be disabled.")
        .default("8300")
        .flags(&["server-port"]),
    key("ports.serf_lan", Port, "LAN gossip port; cannot be disabled.")
        .default("8301")
        .flags(&["serf-lan-port"]),
    key(
        "ports.serf_wan",
        Port,
        "WAN gossip port of a server; -1 disables it. The WAN pool only lists members.",
    )
    .default("8302")
    .flags(&["serf-wan-port"]),
    key("ports.proxy_min_port", Port, "Lowest port assigned to managed proxies.")
        .default("20000")
        .unimplemented("managed proxies; use sidecar services"),
    key("ports.proxy_max_port", Port, "Highest port assigned to managed proxies.")
        .default("20255")
        .unimplemented("managed proxies; use sidecar services"),
    key(
        "ports.sidecar_min_port",
        Port,
        "Lowest port assigned to sidecar services that do not specify one.",
    )
    .default("21000"),
    key(
        "ports.sidecar_max_port",
        Port,
        "Highest port assigned to sidecar services that do not specify one.",
    )
    .default("21255"),
    key("ports.expose_min_port", Port, "Lowest port assigned to exposed check paths.")
        .default("21500"),
    key("ports.expose_max_port", Port, "Highest port assigned to exposed check paths.")
        .default("21755"),
    key("unix_sockets.user", String, "Name or ID of the user that owns Unix socket files."),
    key("unix_sockets.group", String, "Name or ID of the group that owns Unix socket files."),
    key("unix_sockets.mode", String, "Permission bits of Unix socket files, in octal."),
];
