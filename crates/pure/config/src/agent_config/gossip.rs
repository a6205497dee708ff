//! Settings of the gossip pools: timers, encryption and allowed networks.

use std::net::IpAddr;
use std::time::Duration;

use model::GossipKey;

use crate::error::ConfigError;
use crate::network::Network;
use crate::read::{duration, is_enabled, non_negative_int};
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
    /// `serf_lan_allowed_cidrs`, as addresses with prefix lengths; empty allows all networks.
    pub allowed_networks: Vec<(IpAddr, u8)>,
    /// `serf_wan_allowed_cidrs`, in the same form.
    pub wan_allowed_networks: Vec<(IpAddr, u8)>,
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
            allowed_networks: allowed_networks(settings, "serf_lan_allowed_cidrs")?,
            wan_allowed_networks: allowed_networks(settings, "serf_wan_allowed_cidrs")?,
            reconnect_timeout: timeout("reconnect_timeout")?
                .unwrap_or(Self::DEFAULT_RECONNECT_TIMEOUT),
            advertise_reconnect_timeout: timeout("advertise_reconnect_timeout")?,
        })
    }
}

fn allowed_networks(
    settings: &Settings,
    key: &'static str,
) -> Result<Vec<(IpAddr, u8)>, ConfigError> {
    let parse = |text: &str| match Network::parse(text.trim()) {
        Some(network) => Ok((network.ip, network.prefix)),
        None => Err(ConfigError::InvalidChoice {
            key,
            value: text.to_owned(),
            choices: "a list of networks such as \"10.0.0.0/8\"",
        }),
    };
    settings.strings(key).into_iter().map(parse).collect()
}
