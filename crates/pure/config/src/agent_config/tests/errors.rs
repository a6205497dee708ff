//! Tests of startup errors and their messages.

use super::*;

/// Flags of a valid client agent.
const CLIENT_FLAGS: &[&str] = &["-data-dir", "/d", "-bind", "10.0.0.1"];
const DEV_FLAGS: &[&str] = &["-dev"];

fn build_error(flags: &[&str], hcl: &str) -> String {
    match build(flags, hcl) {
        Err(error) => error.to_string(),
        Ok(_) => panic!("{hcl} was accepted"),
    }
}

#[test]
fn node_and_bootstrap_errors_match_consul() {
    let long_text = "a".repeat(600);
    let many_pairs: String = (0..65).map(|n| format!("k{n} = \"v\" ")).collect();
    let cases: &[(&[&str], &str, &str)] = &[
        (&[], "bind_addr = \"10.0.0.1\"", "data_dir cannot be empty"),
        (CLIENT_FLAGS, "datacenter = \"\"", "datacenter cannot be empty"),
        (
            CLIENT_FLAGS,
            "datacenter = \"a b\"",
            "datacenter can only contain lowercase alphanumeric, - or _ characters. received: \"a b\"",
        ),
        (
            CLIENT_FLAGS,
            "primary_datacenter = \"a.b\"",
            "primary_datacenter can only contain lowercase alphanumeric",
        ),
        (CLIENT_FLAGS, "node_name = \" \"", "node_name cannot be empty"),
        (CLIENT_FLAGS, "node_id = \"x\"", "specified NodeID is invalid: \"x\" is not a UUID"),
        (
            CLIENT_FLAGS,
            "node_meta { \"a b\" = \"c\" }",
            "node_meta invalid: Couldn't load metadata pair ('a b', 'c'): Key contains invalid characters",
        ),
        (
            CLIENT_FLAGS,
            "node_meta { consul-x = \"c\" }",
            "node_meta invalid: Couldn't load metadata pair ('consul-x', 'c'): Key prefix 'consul-' is reserved for internal use",
        ),
        (
            CLIENT_FLAGS,
            "node_meta { \"\" = \"c\" }",
            "node_meta invalid: Couldn't load metadata pair ('', 'c'): Key cannot be blank",
        ),
        (
            CLIENT_FLAGS,
            &format!("node_meta {{ a = \"{long_text}\" }}"),
            "node_meta invalid: Couldn't load metadata pair ('a', '",
        ),
        (
            CLIENT_FLAGS,
            &format!("node_meta {{ {long_text} = \"b\" }}"),
            "node_meta invalid: Couldn't load metadata pair ('aaa",
        ),
        (
            CLIENT_FLAGS,
            &format!("node_meta {{ {many_pairs} }}"),
            "node_meta invalid: Node metadata cannot contain more than 64 key/value pairs",
        ),
        (CLIENT_FLAGS, "bootstrap = true", "'bootstrap = true' requires 'server = true'"),
        (CLIENT_FLAGS, "bootstrap_expect = 1", "'bootstrap = true' requires 'server = true'"),
        (
            CLIENT_FLAGS,
            "bootstrap_expect = -1",
            "bootstrap_expect cannot be -1. Must be greater than or equal to zero",
        ),
        (CLIENT_FLAGS, "bootstrap_expect = 3", "'bootstrap_expect > 0' requires 'server = true'"),
        (DEV_FLAGS, "bootstrap_expect = 3", "'bootstrap_expect > 0' not allowed in dev mode"),
        (
            CLIENT_FLAGS,
            "server = true bootstrap = true bootstrap_expect = 3",
            "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive",
        ),
        (
            CLIENT_FLAGS,
            "server = true bootstrap_expect = 9999999999",
            "bootstrap_expect cannot be 9999999999: the value is too large",
        ),
        (
            CLIENT_FLAGS,
            "check_output_max_size = 0",
            "check_output_max_size must be positive, to discard check output use the discard_check_output flag",
        ),
        (
            CLIENT_FLAGS,
            "performance { raft_multiplier = 0 }",
            "performance.raft_multiplier cannot be 0. Must be between 1 and 10",
        ),
        (
            CLIENT_FLAGS,
            "performance { raft_multiplier = 20 }",
            "performance.raft_multiplier cannot be 20. Must be between 1 and 10",
        ),
    ];
    assert_errors(cases);
}

#[test]
fn feature_errors_match_consul() {
    let cases: &[(&[&str], &str, &str)] = &[
        (
            CLIENT_FLAGS,
            "performance { grpc_keepalive_interval = \"10ms\" }",
            "performance.grpc_keepalive_interval: duration '10ms' cannot be less than: 1s",
        ),
        (
            CLIENT_FLAGS,
            "raft_protocol = 2",
            "raft_protocol version 2 is not supported by this version of Consul",
        ),
        (
            CLIENT_FLAGS,
            "log_level = \"loud\"",
            "Invalid log level: loud. Valid log levels are: [TRACE",
        ),
        (
            CLIENT_FLAGS,
            "check_update_interval = \"soon\"",
            "check_update_interval: invalid duration: \"soon\": time: invalid duration \"soon\" (a.hcl line 1)",
        ),
        (
            CLIENT_FLAGS,
            "retry_interval = \"1\"",
            "retry_interval: invalid duration: \"1\": time: missing unit in duration \"1\"",
        ),
        (
            CLIENT_FLAGS,
            "max_query_time = \"-1s\"",
            "max_query_time: duration '-1s' cannot be less than: 0s",
        ),
        (
            CLIENT_FLAGS,
            "limits { kv_max_value_size = -1 }",
            "limits.kv_max_value_size cannot be -1. Must be greater than or equal to zero",
        ),
        (
            CLIENT_FLAGS,
            "dns_config { udp_answer_limit = -1 }",
            "dns_config.udp_answer_limit cannot be -1. Must be greater than or equal to zero",
        ),
        (
            CLIENT_FLAGS,
            "dns_config { a_record_limit = -1 }",
            "dns_config.a_record_limit cannot be -1. Must be greater than or equal to zero",
        ),
        (
            CLIENT_FLAGS,
            "dns_config { service_ttl { web = \"x\" } }",
            "dns_config.service_ttl[\"web\"]: invalid duration: \"x\"",
        ),
        (
            CLIENT_FLAGS,
            "dns_config { recursor_strategy = \"x\" }",
            "dns_config.recursor_strategy must be \"sequential\" or \"random\", not \"x\"",
        ),
        (
            CLIENT_FLAGS,
            "alt_domain = \"service.x.\"",
            "alt_domain cannot start with {service,connect,node,query,addr,dc1}",
        ),
        (
            CLIENT_FLAGS,
            "alt_domain = \"a.x.\" datacenter = \"a\"",
            "alt_domain cannot start with {service,connect,node,query,addr,a}",
        ),
        (
            CLIENT_FLAGS,
            "default_intention_policy = \"maybe\"",
            "default_intention_policy must be \"allow\" or \"deny\", not \"maybe\"",
        ),
        (CLIENT_FLAGS, "connect { ca_provider = \"x\" }", "x is not a valid CA provider"),
        (
            CLIENT_FLAGS,
            "connect { ca_provider = \"vault\" }",
            "connect.ca_config: invalid settings for Vault: Address must be a URL",
        ),
        (
            CLIENT_FLAGS,
            "connect { ca_provider = \"aws-pca\" }",
            "connect.ca_provider \"aws-pca\" is not supported by this version",
        ),
    ];
    assert_errors(cases);
}

#[test]
fn address_errors_match_consul() {
    let cases: &[(&[&str], &str, &str)] = &[
        (DEV_FLAGS, "bind_addr = \"\"", "bind_addr cannot be empty"),
        (
            DEV_FLAGS,
            "bind_addr = \"1.1.1.1 2.2.2.2\"",
            "bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' instead.",
        ),
        (DEV_FLAGS, "bind_addr = \"unix:///x\"", "bind_addr cannot be a unix socket"),
        (DEV_FLAGS, "bind_addr = \"localhost\"", "bind_addr: invalid ip address: localhost"),
        (
            DEV_FLAGS,
            "advertise_addr = \"0.0.0.0\"",
            "Advertise address cannot be 0.0.0.0, :: or [::]",
        ),
        (
            DEV_FLAGS,
            "advertise_addr_wan = \"[::]\"",
            "Advertise WAN address cannot be 0.0.0.0, :: or [::]",
        ),
        (
            DEV_FLAGS,
            "advertise_addr = \"1.1.1.1 2.2.2.2\"",
            "advertise_addr: multiple addresses found: 1.1.1.1 2.2.2.2",
        ),
        (DEV_FLAGS, "advertise_addr_ipv4 = \"::1\"", "advertise_addr_ipv4 must be an ipv4 address"),
        (
            DEV_FLAGS,
            "advertise_addr_wan_ipv6 = \"1.1.1.1\"",
            "advertise_addr_wan_ipv6 must be an ipv6 address",
        ),
        (DEV_FLAGS, "bind_addr = \"::\"", "No public IPv6 address found"),
        (DEV_FLAGS, "client_addr = \"unix:///x\"", "client_addr cannot be a unix socket"),
        (DEV_FLAGS, "addresses { dns = \"unix:///x\" }", "DNS address cannot be a unix socket"),
        (
            DEV_FLAGS,
            "recursors = [\"0.0.0.0\"]",
            "DNS recursor address cannot be 0.0.0.0, :: or [::]",
        ),
        (DEV_FLAGS, "recursors = [\"unix://x\"]", "DNS Recursors cannot be unix sockets: unix://x"),
        (
            DEV_FLAGS,
            "recursors = [\"dns.example\"]",
            "recursors: invalid recursor address: dns.example",
        ),
        (DEV_FLAGS, "ports { http = 70000 }", "ports.http: invalid port: 70000"),
        (
            DEV_FLAGS,
            "ports { sidecar_min_port = 70000 }",
            "ports.sidecar_min_port: invalid port: 70000",
        ),
        (DEV_FLAGS, "ports { server = 0 }", "server-port must be greater than zero"),
        (DEV_FLAGS, "ports { serf_lan = -1 }", "serf-lan-port must be greater than zero"),
        (
            DEV_FLAGS,
            "ports { dns = 1000 http = 1000 }",
            "HTTP address 127.0.0.1:1000 already configured for DNS",
        ),
        (
            DEV_FLAGS,
            "ports { dns = 1000 https = 1000 }",
            "HTTPS address 127.0.0.1:1000 already configured for DNS",
        ),
        (
            DEV_FLAGS,
            "ports { http = 1000 https = 1000 }",
            "HTTPS address 127.0.0.1:1000 already configured for HTTP",
        ),
        (
            DEV_FLAGS,
            "ports { http = 1000 grpc = 1000 }",
            "gRPC address 127.0.0.1:1000 already configured for HTTP",
        ),
        (
            DEV_FLAGS,
            "ports { http = 1000 server = 1000 }",
            "RPC Advertise address 127.0.0.1:1000 already configured for HTTP",
        ),
        (
            DEV_FLAGS,
            "ports { server = 1000 serf_lan = 1000 }",
            "Serf Advertise LAN address 127.0.0.1:1000 already configured for RPC Advertise",
        ),
        (
            DEV_FLAGS,
            "ports { server = 1000 serf_wan = 1000 }",
            "Serf Advertise WAN address 127.0.0.1:1000 already configured for RPC Advertise",
        ),
    ];
    assert_errors(cases);
}

fn assert_errors(cases: &[(&[&str], &str, &str)]) {
    for (flags, hcl, text) in cases {
        let message = build_error(flags, hcl);
        assert!(message.starts_with(text), "{hcl}\n  actual:   {message}\n  expected: {text}");
    }
}

fn resolve_advertise_addr(
    host_interfaces: &str,
    hcl: &str,
) -> Result<(String, Vec<String>), String> {
    let settings = settings(&["-data-dir", "/d"], Format::Hcl, hcl);
    let environment = Environment { interfaces: interfaces(host_interfaces), ..test_environment() };
    let (config, warnings) =
        AgentConfig::build(settings, &environment).map_err(|error| error.to_string())?;
    let warnings = warnings.iter().map(ToString::to_string).collect();
    Ok((config.cluster.advertise_lan.to_string(), warnings))
}

#[test]
fn detects_advertise_addr_and_lists_alternatives() {
    let advertised = |host_interfaces: &str| resolve_advertise_addr(host_interfaces, "");
    assert_eq!(advertised(""), Err("No private IPv4 address found".into()));
    assert_eq!(advertised("lo 127.0.0.1/8"), Ok(("127.0.0.1".into(), vec![])));
    assert_eq!(
        advertised("docker0 172.17.0.1/16\neth0 10.0.0.2/24 default"),
        Ok((
            "10.0.0.2".into(),
            vec![
                "advertising 10.0.0.2 (eth0); other candidates are 172.17.0.1 (docker0): set \
                 bind_addr or advertise_addr to choose"
                    .into()
            ]
        ))
    );
    let (address, warnings) = advertised("eth0 203.0.114.5/24 default").unwrap();
    assert_eq!(address, "203.0.114.5");
    assert!(warnings[0].starts_with("no private address found on this host"), "{warnings:?}");
}

#[test]
fn resolves_templates_in_all_address_settings() {
    const HOST_INTERFACES: &str = "lo 127.0.0.1/8\neth0 10.0.0.9/24 default\neth1 203.0.114.5/24";
    let template = |interface: &str| format!("{{{{ GetInterfaceIP \\\"{interface}\\\" }}}}");
    let settings = settings(
        &["-data-dir", "/d"],
        Format::Hcl,
        &format!(
            "bind_addr = \"{0}\" advertise_addr_wan = \"{1}\" client_addr = \"127.0.0.1 {0}\" serf_lan = \"{0}\"
             addresses {{ dns = \"{1}\" }} recursors = [\"{{{{ GetPrivateInterfaces | math `network` `+2` | attr `address` }}}}\"]",
            template("eth0"),
            template("eth1")
        ),
    );
    let environment = Environment { interfaces: interfaces(HOST_INTERFACES), ..test_environment() };
    let (config, warnings) = AgentConfig::build(settings, &environment).unwrap();
    assert!(matches!(warnings[..], [Warning::UnprotectedApi { .. }]), "{warnings:?}");
    assert_eq!(config.cluster.rpc_bind.to_string(), "10.0.0.9:8300");
    assert_eq!(config.cluster.advertise_wan.to_string(), "203.0.114.5");
    assert_eq!(addr_strings(&config.listeners.http), ["127.0.0.1:8500", "10.0.0.9:8500"]);
    assert_eq!(config.listeners.dns[0].to_string(), "203.0.114.5:8600");
    assert_eq!(config.dns.recursors[0].to_string(), "10.0.0.2:53");
}

#[test]
fn template_must_yield_required_number_of_addresses() {
    const HOST_INTERFACES: &str = "eth0 10.0.0.9/24 default\neth1 10.1.0.9/24";
    let ambiguous = "bind_addr = \"{{ GetPrivateIPs }}\"";
    assert!(
        resolve_advertise_addr(HOST_INTERFACES, ambiguous)
            .unwrap_err()
            .starts_with("bind_addr cannot contain multiple")
    );
    let ambiguous = "advertise_addr = \"{{ GetPrivateIPs }}\"";
    let text = "advertise_addr: multiple addresses found: 10.0.0.9 10.1.0.9";
    assert_eq!(resolve_advertise_addr(HOST_INTERFACES, ambiguous), Err(text.into()));
    let unmatched = "bind_addr = \"{{ GetPublicIP }}\"";
    let text = "bind_addr: \"{{ GetPublicIP }}\" matches no address on this host";
    assert_eq!(resolve_advertise_addr(HOST_INTERFACES, unmatched), Err(text.into()));
    let unknown = "bind_addr = \"{{ GetPrivatIP }}\"";
    let text = "bind_addr: error parsing \"{{ GetPrivatIP }}\": unknown function GetPrivatIP; did you mean GetPrivateIP?";
    assert_eq!(resolve_advertise_addr(HOST_INTERFACES, unknown), Err(text.into()));
    // When validating a file for another host, templates do not have to match an address.
    let settings = settings(&["-data-dir", "/d"], Format::Hcl, unmatched);
    assert!(
        AgentConfig::build(settings, &Environment { is_example: true, ..test_environment() })
            .is_ok()
    );
    // For keys other than `bind_addr`, a template that matches no address is treated as unset.
    let unmatched = "bind_addr = \"10.1.0.9\" advertise_addr = \"{{ GetPublicIP }}\"";
    let (address, warnings) = resolve_advertise_addr(HOST_INTERFACES, unmatched).unwrap();
    assert_eq!((address.as_str(), warnings.len()), ("10.1.0.9", 1));
}

#[test]
fn lists_all_unsupported_security_settings_without_values() {
    let hcl = "acl_datacenter = \"c2VjcmV0\"\n";
    let error = build_error(CLIENT_FLAGS, hcl);
    let start = "these security settings are not supported by this version; remove them to start \
                 without that protection: 1 error occurred:\n\t* acl_datacenter (a.hcl line 1): ";
    assert!(error.starts_with(start), "{error}");
    assert!(!error.contains("c2VjcmV0"), "{error}");
}

#[test]
fn invalid_gossip_key_is_not_echoed() {
    let invalid = build_error(&["-dev", "-encrypt", "hunter2!"], "");
    assert_eq!(invalid, "encrypt has invalid key: illegal base64 data at input byte 7");
    let short = build_error(CLIENT_FLAGS, "encrypt = \"c2VjcmV0\"");
    assert_eq!(short, "encrypt has invalid key: key size must be 16, 24 or 32 bytes");
}

#[test]
fn formats_data_dir_error() {
    assert_eq!(
        ConfigError::DataDirNotADirectory { path: "a".into() }.to_string(),
        "data_dir \"a\" is not a directory"
    );
}
