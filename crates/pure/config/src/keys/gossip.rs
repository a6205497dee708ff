//! Gossip keys.

use crate::key::Kind::{Bool, Duration, Int, Secret, StringList};
use crate::key::{Key, key};

const WAN_FEATURE: &str = "WAN gossip timers; connect datacenters with cluster peering";

pub(super) const KEYS: &[Key] = &[
    key(
        "encrypt",
        Secret,
        "Base64-encoded initial gossip encryption key. Ignored once the keyring file exists.",
    )
    .flags(&["encrypt"]),
    key("encrypt_verify_incoming", Bool, "Rejects unencrypted incoming gossip.").default("true"),
    key("encrypt_verify_outgoing", Bool, "Encrypts outgoing gossip.").default("true"),
    key("disable_keyring_file", Bool, "Disables persisting the gossip keyring to a file.")
        .default("false")
        .dev("true")
        .flags(&["disable-keyring-file"]),
    key("serf_lan_allowed_cidrs", StringList, "Networks (CIDR) from which LAN gossip is accepted.")
        .flags(&["serf-lan-allowed-cidrs"]),
    key("serf_wan_allowed_cidrs", StringList, "Networks (CIDR) from which WAN gossip is accepted.")
        .flags(&["serf-wan-allowed-cidrs"]),
    key("gossip_lan.gossip_interval", Duration, "Interval between LAN gossip messages.")
        .default("200ms")
        .dev("100ms"),
    key(
        "gossip_lan.gossip_nodes",
        Int,
        "Number of LAN members that each gossip message is sent to.",
    )
    .default("3"),
    key("gossip_lan.probe_interval", Duration, "Interval between LAN failure detection probes.")
        .default("1s")
        .dev("100ms"),
    key("gossip_lan.probe_timeout", Duration, "Timeout of a LAN probe.")
        .default("500ms")
        .dev("100ms"),
    key(
        "gossip_lan.suspicion_mult",
        Int,
        "Multiplier for the time until a suspect LAN member is declared failed.",
    )
    .default("4")
    .dev("3"),
    key(
        "gossip_lan.retransmit_mult",
        Int,
        "Multiplier for the number of LAN gossip retransmissions.",
    )
    .default("4"),
    key("gossip_wan.gossip_interval", Duration, "Interval between WAN gossip messages.")
        .default("500ms")
        .dev("100ms")
        .unimplemented(WAN_FEATURE),
    key(
        "gossip_wan.gossip_nodes",
        Int,
        "Number of WAN members that each gossip message is sent to.",
    )
    .default("3")
    .unimplemented(WAN_FEATURE),
    key("gossip_wan.probe_interval", Duration, "Interval between WAN failure detection probes.")
        .default("5s")
        .dev("100ms")
        .unimplemented(WAN_FEATURE),
    key("gossip_wan.probe_timeout", Duration, "Timeout of a WAN probe.")
        .default("3s")
        .dev("100ms")
        .unimplemented(WAN_FEATURE),
    key(
        "gossip_wan.suspicion_mult",
        Int,
        "Multiplier for the time until a suspect WAN member is declared failed.",
    )
    .default("6")
    .dev("3")
    .unimplemented(WAN_FEATURE),
    key(
        "gossip_wan.retransmit_mult",
        Int,
        "Multiplier for the number of WAN gossip retransmissions.",
    )
    .default("4")
    .unimplemented(WAN_FEATURE),
];
