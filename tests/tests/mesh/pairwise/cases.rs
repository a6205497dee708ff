//! The generated cases, each a test that can be run and resumed by itself.

use std::collections::BTreeSet;

use super::case::{self, Case, Combination};
use super::scenario;

macro_rules! cases {
    (gate { $($gate:ident)+ } release { $($release:ident)+ }) => {
        const GATE: &[&str] = &[$(stringify!($gate)),+];
        const RELEASE: &[&str] = &[$(stringify!($release)),+];
        $(
            #[test]
            fn $gate() {
                scenario::run(Case::named(stringify!($gate)));
            }
        )+
        $(
            #[test]
            #[ignore = "release: pairwise"]
            fn $release() {
                scenario::run(Case::named(stringify!($release)));
            }
        )+
    };
}

// After a change to the dimensions, `list_is_the_generated_one` prints the new list.
cases! {
    gate {
        restart_builtin_ca_our_agent_auto_config_builtin_proxy_partition_one_port_our_peer_gateways
        restart_builtin_ca_our_agent_auto_encrypt_builtin_proxy_default_named_ports_our_peer_gateways
        restart_builtin_ca_our_agent_files_envoy_partition_one_port_our_peer_direct
        restart_builtin_ca_our_agent_join_envoy_namespace_named_ports_our_peer_direct
        restore_builtin_ca_our_agent_auto_config_builtin_proxy_namespace_named_ports_our_peer_direct
        restore_builtin_ca_our_agent_auto_encrypt_envoy_namespace_one_port_our_peer_gateways
        restore_builtin_ca_our_agent_files_builtin_proxy_default_one_port_our_peer_gateways
        restore_builtin_ca_our_agent_join_builtin_proxy_default_one_port_our_peer_direct
        restore_builtin_ca_our_agent_join_envoy_partition_named_ports_our_peer_gateways
        rotation_builtin_ca_our_agent_auto_config_envoy_default_named_ports_our_peer_direct
        rotation_builtin_ca_our_agent_auto_encrypt_builtin_proxy_partition_named_ports_our_peer_direct
        rotation_builtin_ca_our_agent_files_envoy_namespace_named_ports_our_peer_gateways
        rotation_builtin_ca_our_agent_join_envoy_default_one_port_our_peer_gateways
    }
    release {
        migration_builtin_ca_our_agent_auto_encrypt_builtin_proxy_default_one_port_released_peer_direct
        migration_vault_ca_consul_agent_auto_config_envoy_default_one_port_our_peer_direct
        migration_vault_ca_consul_agent_auto_encrypt_envoy_default_one_port_consul_peer_gateways
        migration_vault_ca_dataplane_files_envoy_default_one_port_released_peer_gateways
        restart_builtin_ca_consul_agent_auto_encrypt_envoy_default_one_port_released_peer_direct
        restart_vault_ca_dataplane_files_envoy_namespace_named_ports_consul_peer_direct
        restart_vault_ca_our_agent_auto_config_builtin_proxy_namespace_named_ports_released_peer_gateways
        restart_vault_ca_our_agent_join_builtin_proxy_partition_named_ports_consul_peer_gateways
        restore_vault_ca_consul_agent_auto_config_envoy_default_one_port_consul_peer_gateways
        restore_vault_ca_dataplane_files_envoy_namespace_named_ports_released_peer_direct
        restore_vault_ca_our_agent_files_builtin_proxy_partition_named_ports_consul_peer_direct
        rollback_builtin_ca_consul_agent_auto_config_envoy_default_one_port_released_peer_gateways
        rollback_vault_ca_consul_agent_auto_encrypt_envoy_default_one_port_consul_peer_direct
        rollback_vault_ca_consul_agent_files_builtin_proxy_default_one_port_consul_peer_gateways
        rollback_vault_ca_dataplane_files_envoy_default_one_port_our_peer_gateways
        rollback_vault_ca_our_agent_join_envoy_default_one_port_released_peer_direct
        rotation_builtin_ca_consul_agent_files_builtin_proxy_default_one_port_consul_peer_direct
        rotation_builtin_ca_dataplane_files_envoy_partition_named_ports_consul_peer_direct
        rotation_vault_ca_our_agent_auto_encrypt_builtin_proxy_partition_named_ports_released_peer_gateways
    }
}

fn covered_by(names: &[&str]) -> BTreeSet<Combination> {
    case::covered_by(&names.iter().copied().map(Case::named).collect::<Vec<_>>())
}

fn all_pairs() -> BTreeSet<Combination> {
    Case::all().flat_map(|it| case::pairs(&it.words())).collect()
}

#[test]
fn list_is_the_generated_one() {
    let [gate, release] = case::generate();
    assert!(
        gate == GATE && release == RELEASE,
        "replace the list with:\ngate {{\n{}\n}}\nrelease {{\n{}\n}}",
        gate.join("\n"),
        release.join("\n")
    );
}

#[test]
fn only_impossible_pairs_have_no_case() {
    let covered = covered_by(&[GATE, RELEASE].concat());
    let missing: Vec<_> = all_pairs().difference(&covered).map(|pair| pair.join(" ")).collect();
    let impossible = [
        "consul_agent join",
        "consul_agent named_ports",
        "consul_agent namespace",
        "consul_agent partition",
        "dataplane auto_config",
        "dataplane auto_encrypt",
        "dataplane builtin_proxy",
        "dataplane join",
        "migration join",
        "migration named_ports",
        "migration namespace",
        "migration partition",
        "rollback named_ports",
        "rollback namespace",
        "rollback partition",
    ];
    assert_eq!(missing, impossible);
}

#[test]
fn gate_has_every_pair_that_needs_no_outside_program() {
    let outside = [
        "vault_ca",
        "consul_agent",
        "dataplane",
        "released_peer",
        "consul_peer",
        "migration",
        "rollback",
    ];
    let covered = covered_by(GATE);
    for pair in all_pairs() {
        let needs_program = pair.iter().any(|word| outside.contains(word));
        assert_eq!(covered.contains(&pair), !needs_program, "{pair:?}");
    }
}

#[test]
fn each_ca_signs_the_first_certificate_of_each_agent() {
    let covered = covered_by(&[GATE, RELEASE].concat());
    for ca in ["builtin_ca", "vault_ca"] {
        for agent in ["our_agent", "consul_agent"] {
            for source in ["auto_encrypt", "auto_config"] {
                assert!(covered.contains([ca, agent, source].as_slice()), "{ca} {agent} {source}");
            }
        }
    }
}
