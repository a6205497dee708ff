//! Settings of the gossip pools: timers, encryption and allowed networks.

use std::time::Duration;

use ipnet::IpNet;
use model::GossipKey;

use crate::error::ConfigError;
use crate::read::{duration, is_enabled, networks, non_negative_int};
use crate::settings::Settings;

/// Gossip keyring configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipKeys {
    /// `encrypt`: the key that seeds the keyring.
    pub initial_key: Option<GossipKey>,
    /// `disable_keyring_file`: keeps the keyring in memory instead of persisting it.
    pub in_memory: bool,
}

impl GossipKeys {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let initial_key = settings.text("encrypt").map(GossipKey::parse).transpose();
        let initial_key = initial_key.map_err(ConfigError::Encrypt)?;
        Ok(Self { initial_key, in_memory: is_enabled(settings, "disable_keyring_file") })
    }
}

/// `gossip_lan` and the other gossip settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipConfig {
    pub gossip_interval: Duration,
    pub gossip_nodes: u32,
    pub probe_interval: Duration,
    pub probe_timeout: Duration,
    pub suspicion_mult: u32,
    pub retransmit_mult: u32,
    /// `encrypt_verify_incoming`: drops plaintext gossip if there is a key.
    pub verify_incoming: bool,
    /// `encrypt_verify_outgoing`: encrypts gossip if there is a key.
    pub verify_outgoing: bool,
    /// `serf_lan_allowed_cidrs`; empty allows all networks.
    pub allowed_networks: Vec<IpNet>,
    /// `serf_wan_allowed_cidrs`; empty allows all networks.
    pub wan_allowed_networks: Vec<IpNet>,
    /// Time until a failed member is removed.
    pub reconnect_timeout: Duration,
    /// Replacement for the other agents' `reconnect_timeout` when this agent fails.
    pub advertise_reconnect_timeout: Option<Duration>,
}

impl GossipConfig {
    /// Replacement for a `reconnect_timeout` of zero, as in Consul.
    const DEFAULT_RECONNECT_TIMEOUT: Duration = Duration::from_secs(72 * 3600);

    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let timer = |key| duration(settings, key);
        let timeout = |key| duration(settings, key).map(|it| Some(it).filter(|it| !it.is_zero()));
        let count = |key| non_negative_int(settings, key);
        Ok(Self {
            gossip_interval: timer("gossip_lan.gossip_interval")?,
            gossip_nodes: count("gossip_lan.gossip_nodes")?,
            probe_interval: timer("gossip_lan.probe_interval")?,
            probe_timeout: timer("gossip_lan.probe_timeout")?,
            suspicion_mult: count("gossip_lan.suspicion_mult")?,
            retransmit_mult: count("gossip_lan.retransmit_mult")?,
            verify_incoming: is_enabled(settings, "encrypt_verify_incoming"),
            verify_outgoing: is_enabled(settings, "encrypt_verify_outgoing"),
            allowed_networks: networks(settings, "serf_lan_allowed_cidrs")?,
            wan_allowed_networks: networks(settings, "serf_wan_allowed_cidrs")?,
            reconnect_timeout: timeout("reconnect_timeout")?
                .unwrap_or(Self::DEFAULT_RECONNECT_TIMEOUT),
            advertise_reconnect_timeout: timeout("advertise_reconnect_timeout")?,
        })
    }
}
