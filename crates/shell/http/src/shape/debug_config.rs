//! `DebugConfig` in `/v1/agent/self`: the effective settings, using Consul's field names, for tools
//! and operators. Must not contain secrets.

mod keys;

use std::{fmt::Display, net::SocketAddr, time::Duration};

use agent::Agent;
use model::release::{Build, COMPATIBLE_VERSION};
use serde_json::{Map, Value, json};
use syntax::duration::GoDuration;

use keys::CONFIG_KEY_BY_FIELD;

/// Additional fields that Consul reports, with their fixed values in Proconsul.
const FIXED_FIELDS_JSON: &str = include_str!("debug_config/fixed.json");
/// The placeholder for a redacted value.
const REDACTED: &str = "hidden";

/// Builds the `DebugConfig` object from the agent's effective settings.
pub(crate) fn debug_config(agent: &Agent) -> Map<String, Value> {
    // The embedded file is always a valid JSON object.
    let mut all: Map<String, Value> = serde_json::from_str(FIXED_FIELDS_JSON).unwrap_or_default();
    let config = agent.config();
    for (name, key) in CONFIG_KEY_BY_FIELD {
        insert_at_path(&mut all, name, redact_secrets(config.settings.display_value(key)));
    }
    for (name, value) in address_settings(agent)
        .into_iter()
        .chain(identity_settings(agent))
        .chain(derived_settings(agent))
    {
        insert_at_path(&mut all, name, value);
    }
    all.sort_keys();
    all
}

/// Inserts a value at a dotted path, creating nested objects as needed.
fn insert_at_path(object: &mut Map<String, Value>, name: &str, value: Value) {
    let Some((outer, inner)) = name.split_once('.') else {
        object.insert(name.to_owned(), value);
        return;
    };
    let inside = object.entry(outer).or_insert_with(|| json!({}));
    if let Value::Object(inside) = inside {
        insert_at_path(inside, inner, value);
        inside.sort_keys();
    }
}

/// Redacts secrets in strings: cloud auto-join credentials such as `provider=aws
/// secret_access_key=…`, and the user info of URLs.
pub(crate) fn redact_secrets(value: Value) -> Value {
    let token = |token: &str| match token.split_once('=') {
        _ if token.contains("://") => redact_user_info(token),
        Some((name, _))
            if ["key", "secret", "token", "password"].iter().any(|part| name.contains(part)) =>
        {
            format!("{name}={REDACTED}")
        }
        _ => token.to_owned(),
    };
    match value {
        Value::String(text) if text.contains('=') || text.contains("://") => {
            text.split(' ').map(token).collect::<Vec<_>>().join(" ").into()
        }
        Value::Array(items) => items.into_iter().map(redact_secrets).collect(),
        other => other,
    }
}

/// Redacts the user info of a URL: `https://me:password@host/path` becomes
/// `https://hidden@host/path`.
fn redact_user_info(address: &str) -> String {
    let (scheme, rest) = address.split_once("://").unwrap_or_default();
    let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    match host.rsplit_once('@') {
        Some((_, host)) => format!("{scheme}://{REDACTED}@{host}{path}"),
        None => address.to_owned(),
    }
}

fn tcp_url(address: impl Display) -> String {
    format!("tcp://{address}")
}

fn address_settings(agent: &Agent) -> Vec<(&'static str, Value)> {
    let config = agent.config();
    let (cluster, listeners, ports) = (&config.cluster, &config.listeners, &config.ports);
    // Unix socket addresses already have a scheme.
    let listed = |list: &[_]| {
        let rendered = list.iter().map(ToString::to_string);
        rendered
            .map(|text| if text.starts_with("unix:") { text } else { tcp_url(text) })
            .collect::<Vec<_>>()
    };
    let dns = |protocol: &'static str| {
        listeners.dns.iter().map(move |address| format!("{protocol}://{address}"))
    };
    let port = |port: Option<u16>| json!(port.map_or(-1, i32::from));
    let optional_tcp =
        |address: Option<SocketAddr>| json!(address.map(tcp_url).unwrap_or_default());
    vec![
        ("AdvertiseAddrLAN", json!(cluster.advertise_lan)),
        ("AdvertiseAddrWAN", json!(cluster.advertise_wan)),
        ("BindAddr", json!(cluster.bind)),
        ("ClientAddrs", json!(listeners.client_addrs)),
        ("DNSAddrs", dns("tcp").chain(dns("udp")).collect()),
        ("DNSPort", port(ports.dns)),
        ("GRPCAddrs", json!(listed(&listeners.grpc))),
        ("GRPCPort", port(ports.grpc)),
        ("GRPCTLSAddrs", json!(listed(&listeners.grpc_tls))),
        ("GRPCTLSPort", port(ports.grpc_tls)),
        ("HTTPAddrs", json!(listed(&listeners.http))),
        ("HTTPPort", port(ports.http)),
        ("HTTPSAddrs", json!(listed(&listeners.https))),
        ("HTTPSPort", port(ports.https)),
        ("RPCAdvertiseAddr", json!(tcp_url(cluster.rpc_advertise))),
        ("RPCBindAddr", json!(tcp_url(cluster.rpc_bind))),
        ("SerfAdvertiseAddrLAN", json!(tcp_url(cluster.serf_lan_advertise))),
        ("SerfAdvertiseAddrWAN", optional_tcp(cluster.serf_wan_advertise)),
        ("SerfBindAddrLAN", json!(tcp_url(cluster.serf_lan_bind))),
        ("SerfBindAddrWAN", optional_tcp(cluster.serf_wan_bind)),
        ("SerfPortLAN", json!(ports.serf_lan)),
        ("SerfPortWAN", port(ports.serf_wan)),
        ("ServerPort", json!(ports.server)),
        ("TaggedAddresses", json!(config.node.tagged_addresses)),
    ]
}

fn identity_settings(agent: &Agent) -> Vec<(&'static str, Value)> {
    let config = agent.config();
    let (node, data_dir) = (&config.node, json!(config.data_dir.clone().unwrap_or_default()));
    let locality =
        ["locality.region", "locality.zone"].map(|key| config.settings.display_value(key));
    let locality = match locality {
        [region, zone] if region == "" && zone == "" => Value::Null,
        [region, zone] => json!({"Region": region, "Zone": zone}),
    };
    vec![
        ("ACLResolverSettings.Datacenter", json!(node.datacenter)),
        ("ACLResolverSettings.NodeName", json!(node.name)),
        ("ACLTokens.DataDir", data_dir.clone()),
        ("BuildDate", json!(Build::current().date)),
        ("Revision", json!(Build::current().revision)),
        ("Cloud.NodeID", json!(agent.node_id())),
        ("Cloud.NodeName", json!(node.name)),
        ("DataDir", data_dir),
        ("Datacenter", json!(node.datacenter)),
        ("Locality", locality),
        ("NodeID", json!(agent.node_id())),
        ("NodeMeta", json!(node.meta)),
        ("NodeName", json!(node.name)),
        ("PrimaryDatacenter", json!(node.primary_datacenter)),
        ("TLS.NodeName", json!(node.name)),
        ("Version", json!(COMPATIBLE_VERSION)),
    ]
}

fn derived_settings(agent: &Agent) -> Vec<(&'static str, Value)> {
    let config = agent.config();
    // Consul scales these timeouts by `raft_multiplier`.
    let raft = |millis: u32| {
        let multiplier = config.settings.display_value("performance.raft_multiplier").as_u64();
        let scale = multiplier.and_then(|it| u32::try_from(it).ok()).unwrap_or(1);
        json!(GoDuration::from_std(Duration::from_millis(millis.into()) * scale).to_string())
    };
    let (definitions, metrics) = (&config.definitions, &config.ui.metrics_proxy);
    let header = |(name, _): &(String, String)| json!({"Name": name, "Value": REDACTED});
    vec![
        ("AgentCAEnabled", json!(config.agent_ca.is_some())),
        ("Bootstrap", json!(config.bootstrap)),
        ("BootstrapExpect", json!(config.bootstrap_expect)),
        (
            "Checks",
            definitions.checks.iter().map(|check| definition_summary(&check.object)).collect(),
        ),
        ("ConnectEnabled", json!(config.connect.enabled)),
        ("ConsulRaftElectionTimeout", raft(1_000)),
        ("ConsulRaftHeartbeatTimeout", raft(1_000)),
        ("ConsulRaftLeaderLeaseTimeout", raft(500)),
        ("DNSDomain", json!(config.dns.domain)),
        ("DevMode", json!(config.dev)),
        ("EnableLocalScriptChecks", json!(config.checks.enable_local_scripts)),
        ("EnableRemoteScriptChecks", json!(config.checks.enable_remote_scripts)),
        ("KVMaxValueSize", json!(config.limits.kv_max_value_size)),
        ("LeaveOnTerm", json!(config.leave.on_terminate)),
        ("PeeringEnabled", json!(agent.cluster().known_status().peering)),
        ("RequestLimitsMode", json!(config.limits.requests.mode as u8)),
        ("RequestLimitsReadRate", json!(config.limits.requests.read_rate.unwrap_or(f64::MAX))),
        ("RequestLimitsWriteRate", json!(config.limits.requests.write_rate.unwrap_or(f64::MAX))),
        ("ServerMode", json!(config.server)),
        // Report each watch as an empty object, as Consul does, because watch definitions may
        // contain secrets.
        ("Watches", config.watches.iter().map(|_| json!({})).collect()),
        (
            "Services",
            definitions
                .services
                .iter()
                .map(|service| definition_summary(&service.object))
                .collect(),
        ),
        ("SkipLeaveOnInt", json!(config.leave.skip_on_interrupt)),
        ("TLS.Domain", json!(config.dns.domain)),
        ("TLS.GRPC", tls_settings(agent, "grpc")),
        ("TLS.HTTPS", tls_settings(agent, "https")),
        ("TLS.InternalRPC", tls_settings(agent, "internal_rpc")),
        ("TLS.ServerMode", json!(config.server)),
        (
            "UIConfig.MetricsProxy.AddHeaders",
            metrics.add_headers.expose().iter().map(header).collect(),
        ),
        ("UIConfig.MetricsProxy.PathAllowlist", json!(metrics.path_allowlist)),
    ]
}

/// Summarizes a configured service or check by ID and name. The other fields are omitted, because
/// they may contain tokens (in HTTP headers, for example).
fn definition_summary(definition: &Map<String, Value>) -> Value {
    let text = |name: &str| {
        let input = definition.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        input.map_or_else(|| json!(""), |(_, value)| value.clone())
    };
    json!({"ID": text("id"), "Name": text("name"), "Token": REDACTED})
}

/// Returns the settings of one section of the `tls` configuration block, falling back to
/// `tls.defaults`.
fn tls_settings(agent: &Agent, section: &str) -> Value {
    let config = agent.config();
    let setting = |name: &str| {
        let [specific, common] = [section, "defaults"]
            .map(|section| config.settings.display_value(&format!("tls.{section}.{name}")));
        if specific == "" || specific == false { common } else { specific }
    };
    let suites = setting("tls_cipher_suites");
    let suites = suites.as_str().unwrap_or_default().split(',').map(str::trim);
    let version = setting("tls_min_version");
    json!({
        "CAFile": setting("ca_file"),
        "CAPath": setting("ca_path"),
        "CertFile": setting("cert_file"),
        "CipherSuites": suites.filter(|suite| !suite.is_empty()).collect::<Vec<_>>(),
        "KeyFile": REDACTED,
        "TLSMinVersion": if version == "" { json!("TLSv1_2") } else { version },
        "UseAutoCert": setting("use_auto_cert"),
        "VerifyIncoming": setting("verify_incoming"),
        "VerifyOutgoing": setting("verify_outgoing"),
        "VerifyServerHostname": setting("verify_server_hostname"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redacts_auto_join_and_url_secrets() {
        let input =
            json!(["10.0.0.1", "provider=aws tag_key=x secret_access_key=hunter2 region=r"]);
        let rendered =
            json!(["10.0.0.1", "provider=aws tag_key=hidden secret_access_key=hidden region=r"]);
        assert_eq!(redact_secrets(input), rendered);
        for (input, rendered) in [
            ("http://me:hunter2@prometheus:9090/a@b", "http://hidden@prometheus:9090/a@b"),
            ("http://prometheus:9090/?a=b@c", "http://prometheus:9090/?a=b@c"),
        ] {
            assert_eq!(redact_secrets(json!(input)), json!(rendered));
        }
    }

    #[test]
    fn dotted_names_create_nested_objects() {
        let mut all = Map::new();
        insert_at_path(&mut all, "A.B.C", json!(1));
        insert_at_path(&mut all, "A.D", json!(2));
        assert_eq!(Value::Object(all), json!({"A": {"B": {"C": 1}, "D": 2}}));
    }
}
