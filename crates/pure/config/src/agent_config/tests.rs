//! Tests of the configuration, warnings and errors produced from settings.

mod agent_ca;
mod auto_config;
mod bootstrap;
mod ca;
mod effect;
mod errors;
mod gossip;
mod services;
mod tls;
mod warnings;

use model::peering::PeeringEnabled;

use super::*;
use crate::flags::parse_args;
use crate::format::Format;
use crate::interface::tests::parse_interfaces as interfaces;
use crate::merge::{SourceText, assemble};

/// Returns a host environment with one private address.
fn test_environment() -> Environment {
    Environment {
        hostname: "host-1".into(),
        node_id_candidate: "ABCDEF01-2222-3333-4444-555555555555".into(),
        interfaces: interfaces("eth0 10.0.0.9/24 default"),
        is_example: false,
    }
}

fn settings(flags: &[&str], format: Format, text: &str) -> Settings {
    let file = SourceText { name: "a.hcl", text, format };
    assemble(&parse_args(flags).unwrap(), &[file]).unwrap().0
}

fn build(flags: &[&str], hcl: &str) -> Result<(AgentConfig, Vec<String>), ConfigError> {
    let settings = settings(flags, Format::Hcl, hcl);
    let (config, warnings) = AgentConfig::build(settings, &test_environment())?;
    Ok((config, warnings.iter().map(ToString::to_string).collect()))
}

/// Builds the configuration of a client agent with a data directory.
fn client_config(hcl: &str) -> AgentConfig {
    build(&["-data-dir", "/d"], hcl).unwrap().0
}

fn addr_strings(addresses: &[ListenAddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

#[test]
fn defaults_to_client() {
    let config = client_config("");
    assert!(!config.server && !config.dev && !config.can_self_elect());
    assert_eq!(config.node.name, "host-1");
    assert_eq!(config.node.id, NodeId::Generated("abcdef01-2222-3333-4444-555555555555".into()));
    assert_eq!(
        (config.node.datacenter.as_str(), config.node.primary_datacenter.as_str()),
        ("dc1", "dc1")
    );
    assert_eq!(config.node.partition, "default");
    assert_eq!(addr_strings(&config.listeners.http), ["127.0.0.1:8500"]);
    assert_eq!(config.ports.grpc, None);
    assert_eq!(config.ports.grpc_tls, None);
    assert_eq!(config.cluster.bind.to_string(), "0.0.0.0");
    assert_eq!(config.cluster.advertise_lan.to_string(), "10.0.0.9");
    assert_eq!(config.leave, LeaveConfig { on_terminate: true, skip_on_interrupt: false });
    assert_eq!(config.peering, PeeringEnabled::Unset);
    assert_eq!(config.default_intention_policy, None);
    assert_eq!(config.logging.level, LogLevel::Info);
    assert_eq!(config.default_query_time, Duration::from_secs(300));
    assert_eq!(config.data_dir, Some("/d".into()));
}

#[test]
fn server_has_different_defaults() {
    let config = client_config("server = true");
    assert_eq!(addr_strings(&config.listeners.grpc_tls), ["127.0.0.1:8503"]);
    assert_eq!(config.leave, LeaveConfig { on_terminate: false, skip_on_interrupt: true });
    assert_eq!(client_config("server = true ports { grpc_tls = -1 }").ports.grpc_tls, None);
}

#[test]
fn dev_mode_is_in_memory_server_with_peering() {
    let (config, warnings) = build(&["-dev"], "").unwrap();
    assert!(config.dev && config.server && config.can_self_elect() && config.ui.enabled);
    assert_eq!(config.peering, PeeringEnabled::On);
    assert_eq!(config.data_dir, None);
    assert_eq!(config.ports.grpc, Some(8502));
    assert_eq!(config.ports.grpc_tls, Some(8503));
    assert_eq!(config.cluster.bind.to_string(), "127.0.0.1");
    assert_eq!(config.logging.level, LogLevel::Debug);
    assert_eq!(warnings, [""; 0]);
}

#[test]
fn normalizes_and_validates_ui_content_path() {
    let path = |configured: &str| {
        client_config(&format!("ui_config {{ content_path = \"{configured}\" }}")).ui.content_path
    };
    assert_eq!((path(""), path("/ui/")), ("/ui/".into(), "/ui/".into()));
    assert_eq!((path("own"), path("//own//place")), ("/own/".into(), "/own/place/".into()));
    let error_for = |configured: &str| {
        let hcl = format!("ui_config {{ content_path = \"{configured}\" }}");
        build(&["-dev"], &hcl).unwrap_err().to_string()
    };
    assert!(error_for("/a b/").starts_with("ui-content-path can only contain alphanumeric"));
    assert!(error_for("/v1/ui").contains("conflicts with the HTTP API"));
}

#[test]
fn dev_mode_uses_data_dir_only_for_agent_state() {
    let (config, warnings) = build(&["-dev", "-data-dir", "/d"], "").unwrap();
    assert_eq!((config.data_dir.as_deref(), config.state_dir()), (Some(Path::new("/d")), None));
    assert!(warnings[0].starts_with("in dev mode, data_dir stores only this agent's services"));
}

#[test]
fn peering_is_on_off_or_unset() {
    assert_eq!(client_config("peering { enabled = true }").peering, PeeringEnabled::On);
    assert_eq!(client_config("peering { enabled = false }").peering, PeeringEnabled::Off);
    assert_eq!(client_config("peering {}").peering, PeeringEnabled::Unset);
    assert_eq!(
        build(&["-dev"], "peering { enabled = false }").unwrap().0.peering,
        PeeringEnabled::Off
    );
}

/// The configuration that Consul's Go test harness writes.
const CONSUL_HARNESS_CONFIG: &str = r#"{
    "node_name": "node-1b4e28ba-2fa1-11d2-883f-b9a761bde3fb", "node_id": "1b4e28ba-2fa1-11d2-883f-b9a761bde3fb",
    "data_dir": "/tmp/consul/data", "segments": null, "disable_update_check": true, "log_level": "debug",
    "bind_addr": "127.0.0.1", "addresses": {},
    "ports": {"dns": 20001, "http": 20002, "https": 20003, "serf_lan": 20004, "serf_wan": 20005, "server": 20006,
        "grpc": 20007, "grpc_tls": 20008},
    "bootstrap": true, "server": true, "acl": {"tokens": {}}, "performance": {"raft_multiplier": 1},
    "connect": {"enabled": true, "ca_config": {"cluster_id": "11111111-2222-3333-4444-555555555555"}},
    "skip_leave_on_interrupt": true, "peering": {"enabled": true}, "version": "1.22.0"
}"#;

#[test]
fn loads_consul_test_harness_config() {
    let settings = settings(&[], Format::Json, CONSUL_HARNESS_CONFIG);
    let (config, warnings) = AgentConfig::build(settings, &test_environment()).unwrap();
    assert!(config.server && config.bootstrap && config.can_self_elect());
    assert_eq!(config.node.id, NodeId::Configured("1b4e28ba-2fa1-11d2-883f-b9a761bde3fb".into()));
    assert_eq!(config.connect.cluster_id.as_deref(), Some("11111111-2222-3333-4444-555555555555"));
    assert_eq!(addr_strings(&config.listeners.https), ["127.0.0.1:20003"]);
    assert_eq!(addr_strings(&config.listeners.grpc_tls), ["127.0.0.1:20008"]);
    assert_eq!(config.cluster.rpc_advertise.to_string(), "127.0.0.1:20006");
    assert_eq!(config.peering, PeeringEnabled::On);
    // The harness enables HTTPS without a certificate. Proconsul warns about that, although Consul
    // does not.
    assert_eq!(warnings, [Warning::HttpsWithoutCertificate]);
}

#[test]
fn loads_settings_added_by_harness_tests() {
    let hcl = r#"
        node_meta { a = "b" } locality { region = "r" zone = "z" } retry_join = ["127.0.0.1:1"] datacenter = "DC2"
        raft_protocol = 3 primary_datacenter = "dc1" acl_default_policy = "allow" experiments = ["x"]
        acl { enabled = false default_policy = "allow" down_policy = "extend-cache" policy_ttl = "30s"
              tokens { master = "m" agent_master = "a" replication = "r" } }
        verify_incoming = false verify_outgoing = false enable_debug = true audit { enabled = false }
        autopilot { server_stabilization_time = "10s" } ports { proxy_min_port = 20000 }
        addresses { http = "unix:///tmp/x.sock 127.0.0.1" } partition = "ap1"
    "#;
    let config = client_config(hcl);
    assert_eq!(config.node.datacenter, "dc2");
    assert_eq!(config.node.partition, "ap1");
    assert_eq!(config.node.locality, model::catalog::Locality::checked("r", "z"));
    assert_eq!(client_config(r#"locality { zone = "z" }"#).node.locality, None);
    assert_eq!(addr_strings(&config.listeners.http), ["unix:///tmp/x.sock", "127.0.0.1:8500"]);
}

#[test]
fn addresses_are_resolved() {
    let config = client_config(
        "bind_addr = \"192.168.1.2\" advertise_addr_wan = \"5.6.7.8\" client_addr = \"1.1.1.1 ::1\" serf_wan = \"9.9.9.9\"
         advertise_addr_ipv6 = \"2001:db8::1\" addresses { dns = \"2.2.2.2\" } ports { https = 8501 serf_wan = -1 }",
    );
    assert_eq!(addr_strings(&config.listeners.https), ["1.1.1.1:8501", "[::1]:8501"]);
    assert_eq!(config.listeners.dns, ["2.2.2.2:8600".parse().unwrap()]);
    assert_eq!(config.cluster.advertise_lan.to_string(), "192.168.1.2");
    assert_eq!(config.cluster.serf_lan_advertise.to_string(), "192.168.1.2:8301");
    assert_eq!(config.cluster.serf_wan_bind, None);
    let tagged: Vec<String> =
        config.node.tagged_addresses.iter().map(|(k, v)| format!("{k}={v}")).collect();
    assert_eq!(
        tagged,
        [
            "lan=192.168.1.2",
            "lan_ipv4=192.168.1.2",
            "lan_ipv6=2001:db8::1",
            "wan=5.6.7.8",
            "wan_ipv4=5.6.7.8"
        ]
    );
}

#[test]
fn wildcard_address_covers_other_tcp_addresses() {
    let config = client_config(
        "client_addr = \"0.0.0.0 ::1 ::\" addresses { dns = \"127.0.0.1 ::\" http = \"unix:///x 0.0.0.0 127.0.0.1\" }",
    );
    assert_eq!(config.listeners.dns, ["[::]:8600".parse().unwrap()]);
    assert_eq!(addr_strings(&config.listeners.http), ["unix:///x", "0.0.0.0:8500"]);
    let server = client_config("server = true client_addr = \"0.0.0.0 ::1\"");
    assert_eq!(addr_strings(&server.listeners.grpc_tls), ["0.0.0.0:8503"]);
}

#[test]
fn empty_client_addr_disables_all_listeners() {
    let (config, warnings) = build(&["-data-dir", "/d", "-client", ""], "").unwrap();
    assert_eq!(config.listeners.named_addrs().count(), 0);
    assert!(warnings[0].starts_with("client_addr is empty"));
}

#[test]
fn dns_settings_are_normalized() {
    let config = client_config(
        "domain = \"Example.COM\" alt_domain = \"alt.\" recursors = [\"8.8.8.8\", \"8.8.8.8:53\", \"[2001:db8::1]:5353\"]
         dns_config { service_ttl { \"*\" = \"5s\" web = \"1m\" } node_ttl = \"10s\" soa { refresh = 1 } }",
    );
    assert_eq!(config.dns.domain, "example.com.");
    assert_eq!(config.dns.alt_domain.as_deref(), Some("alt."));
    assert_eq!(
        config.dns.recursors,
        ["8.8.8.8:53".parse().unwrap(), "[2001:db8::1]:5353".parse().unwrap()]
    );
    assert_eq!(config.dns.service_ttl["web"], Duration::from_secs(60));
    assert_eq!((config.dns.soa.refresh, config.dns.soa.expire), (1, 86400));
    assert!(config.dns.node_meta_txt);
}

#[test]
fn partition_from_file_or_flag_must_be_dns_label() {
    let partition = |flags: &[&str], hcl: &str| {
        let built = build(&[&["-data-dir", "/d"], flags].concat(), hcl);
        built.map(|(config, warnings)| (config.node.partition, warnings))
    };
    let named = |name: &str| Ok((name.to_owned(), Vec::new()));
    assert_eq!(partition(&[], ""), named("default"));
    assert_eq!(partition(&[], "partition = \"\""), named("default"));
    assert_eq!(partition(&["-server"], "partition = \"Team-1\""), named("team-1"));
    assert_eq!(partition(&["-partition", "ops"], "partition = \"team\""), named("ops"));
    for invalid in ["a_b", "a.b", "-a", "a-", "*", &"a".repeat(64)] {
        let error = partition(&["-partition", invalid], "").unwrap_err().to_string();
        assert!(error.starts_with("partition must be 1 to 63 lower-case letters"), "{error}");
    }
}

#[test]
fn definitions_are_kept_in_source_order() {
    let config = client_config(
        "service { name = \"a\" token = \"secret\" } services = [ { name = \"b\" } ] check { id = \"c\" ttl = \"1s\" }
         config_entries { bootstrap { kind = \"proxy-defaults\" name = \"global\" } }",
    );
    let names: Vec<&str> =
        config.definitions.services.iter().filter_map(|s| s.object["name"].as_str()).collect();
    assert_eq!(names, ["b", "a"]);
    assert_eq!(config.definitions.checks[0].object["ttl"], "1s");
    assert_eq!(config.definitions.checks[0].origin.to_string(), "a.hcl line 1");
    assert_eq!(config.definitions.config_entries[0].object["kind"], "proxy-defaults");
    assert!(
        !format!("{config:?}").contains("\"secret\""),
        "Debug output must not contain the token"
    );
}

#[test]
fn bootstrap_expect_one_is_bootstrap_mode() {
    let (config, warnings) =
        build(&["-data-dir", "/d", "-server", "-bootstrap-expect=1"], "").unwrap();
    assert!(config.bootstrap);
    assert_eq!(config.bootstrap_expect, 0);
    // `bootstrap_expect = 1` is the normal setup for a single server, so it causes no warning.
    assert_eq!(warnings, [""; 0]);
}

#[test]
fn warns_about_risky_settings() {
    let warnings = |hcl: &str| build(&["-data-dir", "/d"], hcl).unwrap().1;
    let warns_of_exposure = |hcl: &str| {
        let warnings = warnings(&format!("server = true {hcl}"));
        warnings.iter().any(|warning| warning.contains("listens on 0.0.0.0:850"))
    };
    assert!(warns_of_exposure("client_addr = \"0.0.0.0\""));
    assert!(warns_of_exposure("addresses { https = \"0.0.0.0\" } ports { https = 8501 }"));
    assert!(!warns_of_exposure("client_addr = \"127.0.0.1 ::1\" addresses { dns = \"0.0.0.0\" }"));
    assert!(!warns_of_exposure(
        "addresses { https = \"0.0.0.0\" } ports { https = 8501 }
         tls { https { verify_incoming = true ca_file = \"/ca\" cert_file = \"/c\" key_file = \"/k\" } }"
    ));
    assert!(
        warnings("node_name = \"a_b\"")[0]
            .contains("will not be discoverable via DNS due to invalid characters")
    );
    assert!(
        warnings(&format!("node_name = \"{}\"", "a".repeat(64)))[0]
            .contains("due to it being too long")
    );
    assert!(warnings("enable_script_checks = true")[0].contains("is DANGEROUS"));
}

#[test]
fn warns_once_per_key_without_effect() {
    let (_, warnings) = build(
        &["-data-dir", "/d", "-retry-join-wan", "a"],
        "retry_join_wan = [\"b\"]\nsegment = \"x\"\nreporting { license { enabled = true } }\n\
         connect { ca_config { existing_arn = 1 } }\n",
    )
    .unwrap();
    assert_eq!(
        warnings,
        [
            "\"connect.ca_config.existing_arn\" (a.hcl line 4) has no effect: this \
             version does not support other CA settings; use those of `consul` or `vault`",
            "\"reporting.license.enabled\" is a Consul Enterprise configuration and will have no effect",
            "\"retry_join_wan\" (a.hcl line 1) has no effect: this version does not support \
             WAN gossip; connect datacenters with cluster peering",
            "\"segment\" is a Consul Enterprise configuration and will have no effect",
        ]
    );
}

#[test]
fn no_warning_for_explicit_default_values() {
    let hcl = "disable_remote_exec = true check_update_interval = \"300s\" gossip_lan { probe_interval = \"1000ms\" }
               retry_join = [] acl { enabled = false tokens { default = \"\" } } retry_max = 0 encrypt = \"\"
               tls { defaults { verify_incoming = false ca_file = \"\" } } ports { sidecar_min_port = 21000 }";
    assert_eq!(build(&["-data-dir", "/d"], hcl).unwrap().1, [""; 0]);
}
