//! Maps Rust module paths to Consul's logger names, such as `agent.http`.

/// Module path prefixes and their logger names. The first match wins.
const LOGGER_NAMES: &[(&str, &str)] = &[
    ("agent::net::dns", "agent.dns"),
    ("agent::net::grpc", "agent.grpc-api"),
    ("agent::tls", "agent.tlsutil"),
    ("agent::identity::agent_ca", "agent.tlsutil"),
    ("agent", "agent"),
    ("checks", "agent"),
    ("proxy_config", "agent"),
    ("local_state", "agent"),
    ("consul", "agent"),
    ("http_api", "agent.http"),
    ("serf::wan", "agent.serf.wan"),
    ("serf", "agent.serf.lan"),
    ("raft::clock", "agent.server"),
    ("raft", "agent.server.raft"),
    ("openraft", "agent.server.raft"),
    ("server::ca", "agent.server.ca"),
    ("server::acl::maintenance", "agent.leader"),
    ("server::membership::autopilot", "agent.server.autopilot"),
    ("server::initial_state", "agent.leader"),
    ("server::leader::tasks", "agent.leader"),
    ("server::membership::self_registration", "agent.leader"),
    ("server::sessions", "agent.leader"),
    ("server::peers::operations", "agent.server"),
    ("server::peers", "agent.server.peering"),
    ("server", "agent.server"),
    ("proxy", "proxy"),
    ("proxy_session", "proxy"),
    ("cli", "proxy"),
];

/// Returns the logger name for a module path such as `agent::net::dns::udp`. Third-party modules
/// keep their path, with dots as separators.
pub(crate) fn logger_name(path: &str) -> String {
    let match_prefix = |prefix: &str| {
        let rest = path.strip_prefix(prefix)?;
        (rest.is_empty() || rest.starts_with("::")).then_some(())
    };
    let matched = LOGGER_NAMES.iter().find(|(prefix, _)| match_prefix(prefix).is_some());
    matched.map_or_else(|| path.replace("::", "."), |(_, name)| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_module_paths_to_consul_logger_names() {
        for (path, expected) in [
            ("agent", "agent"),
            ("local_state::sync", "agent"),
            ("agent::net::dns::udp", "agent.dns"),
            ("agent::tls::expiry", "agent.tlsutil"),
            ("http_api::dispatch", "agent.http"),
            ("server::leader::tasks::tenancy", "agent.leader"),
            ("server::replica", "agent.server"),
            ("serverless::x", "serverless.x"),
            ("h2::client", "h2.client"),
        ] {
            assert_eq!(logger_name(path), expected, "{path}");
        }
    }
}
