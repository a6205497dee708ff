//! Tests of the gossip and join settings.

use super::*;

#[test]
fn unsupported_provider_is_skipped_with_the_alternative() {
    let hcl = r#"retry_join = ["a:1", "provider=azure secret_access_key=s3cr3t", "provider=k8s"]"#;
    let (config, warnings) = build(&["-data-dir", "/d"], hcl).unwrap();
    assert!(matches!(config.join.targets[..], [JoinTarget::Address(_), JoinTarget::Discovery(_)]));
    assert_eq!(
        warnings,
        ["retry_join[1] is skipped: provider \"azure\" is not supported; use provider=aws, \
          provider=k8s, or a DNS name that resolves to the servers"]
    );
    assert!(!format!("{config:?}").contains("s3cr3t"));
}

#[test]
fn hardened_gossip_settings_are_accepted() {
    let hcl = r#"serf_lan_allowed_cidrs = ["10.0.0.0/8"] serf_wan_allowed_cidrs = ["10.0.0.0/8"]"#;
    let (config, _) = build(&["-data-dir", "/d"], hcl).unwrap();
    assert_eq!(config.gossip.allowed_networks, ["10.0.0.0/8".parse().unwrap()]);
}

#[test]
fn invalid_gossip_settings_are_rejected() {
    for (hcl, expected) in [
        (r#"serf_lan_allowed_cidrs = ["10.0.0/8"]"#, "serf_lan_allowed_cidrs must be a list of"),
        (r#"gossip_lan { probe_interval = "soon" }"#, "gossip_lan.probe_interval"),
    ] {
        let error = build(&["-data-dir", "/d"], hcl).unwrap_err().to_string();
        assert!(error.contains(expected), "{hcl}: {error}");
    }
}
