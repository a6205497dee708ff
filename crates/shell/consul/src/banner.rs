//! Console output of the agent, other than its log. The startup banner is omitted with JSON
//! logging, so that stdout contains only JSON.
//!
//! Write errors are ignored: a closed pipe or a full disk must not stop the agent.

use std::io::Write as _;

use agent::{Agent, COMPATIBLE_VERSION};

use crate::service_manager::ServiceManager;

/// Prints the usage of `consul agent`.
pub(crate) fn print_help() {
    let _ = write!(std::io::stdout(), "{}", config::usage());
}

/// Prints a startup error and returns the exit code.
pub(crate) fn print_failure(text: &str) -> i32 {
    ServiceManager::from_env().notify_failure(text);
    let mut text = format!("==> {text}\n");
    if log_lines::is_journal(std::io::stderr()) {
        text = log_lines::with_priority(tracing::Level::ERROR, &text);
    }
    let _ = std::io::stderr().write_all(text.as_bytes());
    1
}

/// Prints the metrics dump requested by SIGUSR1.
pub(crate) fn print_metrics(dump: &str) {
    let _ = std::io::stderr().write_all(dump.as_bytes());
}

/// Prints the first line of the banner.
pub(crate) fn print_starting() {
    let _ = writeln!(std::io::stdout(), "==> Starting Consul agent...");
}

/// Prints the agent's identity and listen addresses.
pub(crate) fn print_started(agent: &Agent) {
    let config = agent.config();
    let port = |port: Option<u16>| port.map_or_else(|| "-1".to_owned(), |port| port.to_string());
    let ports = &config.ports;
    let clients: Vec<String> =
        config.listeners.client_addrs.iter().map(ToString::to_string).collect();
    let segment = if config.server { "<all>" } else { "" };
    let rows = [
        ("Version", format!("'{COMPATIBLE_VERSION}'")),
        ("Proconsul", format!("'{}'", env!("CARGO_PKG_VERSION"))),
        ("Node ID", format!("'{}'", agent.node_id())),
        ("Node name", format!("'{}'", config.node.name)),
        ("Datacenter", format!("'{}' (Segment: '{segment}')", config.node.datacenter)),
        ("Server", format!("{} (Bootstrap: {})", config.server, config.bootstrap)),
        (
            "Client Addr",
            format!(
                "[{}] (HTTP: {}, HTTPS: {}, gRPC: {}, gRPC-TLS: {}, DNS: {})",
                clients.join(" "),
                port(ports.http),
                port(ports.https),
                port(ports.grpc),
                port(ports.grpc_tls),
                port(ports.dns)
            ),
        ),
        (
            "Cluster Addr",
            format!(
                "{} (LAN: {}, WAN: {})",
                config.cluster.advertise_lan,
                ports.serf_lan,
                port(ports.serf_wan)
            ),
        ),
    ];
    let mut text: String =
        rows.iter().map(|(label, value)| format!("{label:>18}: {value}\n")).collect();
    text.push_str("\n==> Log data will now stream in as it occurs:\n\n");
    let _ = std::io::stdout().write_all(text.as_bytes());
}
