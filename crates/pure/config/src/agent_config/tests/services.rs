//! Tests of service definitions in files and of the sidecar port range.

use super::*;
use crate::FileDefinitions;

fn build_config(format: Format, text: &str) -> AgentConfig {
    AgentConfig::build(settings(&["-data-dir", "/d"], format, text), &test_environment()).unwrap().0
}

#[test]
fn merges_repeated_json_keys() {
    let text = r#"{"service": {"name": "s1"}, "service": {"name": "s2"},
        "services": [{"name": "s3"}], "services": [{"name": "s4"}],
        "check": {"id": "c1", "ttl": "9s"}, "check": {"id": "c2", "ttl": "9s"},
        "acl": {"enabled": true}, "acl": {"default_policy": "deny"}}"#;
    for format in [Format::Json, Format::Hcl] {
        let config = build_config(format, text);
        let definitions = FileDefinitions::read(&config).unwrap();
        let mut names: Vec<&str> =
            definitions.services.iter().map(|service| &*service.name).collect();
        names.sort_unstable();
        assert_eq!(names, ["s1", "s2", "s3", "s4"]);
        assert_eq!(
            definitions.checks.iter().map(|check| &*check.id).collect::<Vec<_>>(),
            ["c1", "c2"]
        );
        assert!(config.acl.enabled && config.acl.default_policy == DefaultPolicy::Deny);
    }
}

#[test]
fn rejects_repeated_check_key_in_json_service() {
    let text = r#"{"service": {"name": "s", "check": {"ttl": "1s"}, "check": {"ttl": "2s"}}}"#;
    let error = FileDefinitions::read(&build_config(Format::Json, text)).unwrap_err().to_string();
    assert!(error.contains("\"check\" expected an object"), "{error}");
}

#[test]
fn named_ports_are_read_in_every_syntax() {
    for (text, count) in [
        (r#"service { name = "s" ports = [{ name = "http" port = 80 default = true }] }"#, 1),
        (r#"service { name = "s" ports { name = "http" port = 80 default = true } }"#, 1),
        (r#"{"service": {"name": "s", "ports": [{"name": "a", "port": 80, "default": true}]}}"#, 1),
        (
            r#"service { name = "s" ports { name = "metrics" port = 81 }
                ports { name = "http" port = 80 default = true } }"#,
            2,
        ),
    ] {
        let definitions = FileDefinitions::read(&client_config(text)).unwrap();
        assert_eq!(
            (definitions.services[0].port, definitions.services[0].ports.len()),
            (80, count),
            "{text}"
        );
    }
}

#[test]
fn validates_sidecar_port_range() {
    let hcl = |min, max| format!("ports {{ sidecar_min_port = {min} sidecar_max_port = {max} }}");
    assert_eq!(client_config("").ports.sidecar, Some(21_000..=21_255));
    assert_eq!(client_config(&hcl(30_000, 30_000)).ports.sidecar, Some(30_000..=30_000));
    assert_eq!(client_config(&hcl(0, 0)).ports.sidecar, None);
    let error = build(&["-data-dir", "/d"], &hcl(30_001, 30_000)).unwrap_err().to_string();
    assert!(error.ends_with("(min: 30001, max: 30000)"), "{error}");
}

#[test]
fn reads_port_range_of_exposed_checks() {
    assert_eq!(client_config("").ports.expose, Some(21_500..=21_755));
    assert_eq!(client_config("ports { expose_min_port = 0 }").ports.expose, None);
}

#[test]
fn json_in_hcl_file_accepts_object_for_list() {
    let text = r#"{"service": {"name": "s", "checks": {"ttl": "1s"}, "connect": {"sidecar_service":
        {"proxy": {"upstreams": {"destination_name": "db", "local_bind_port": 9}}}}}}"#;
    let definitions = FileDefinitions::read(&build_config(Format::Hcl, text)).unwrap();
    let service = &definitions.services[0];
    assert_eq!((service.checks.len(), service.sidecar().unwrap().proxy.upstreams.len()), (1, 1));
}
