//! `encrypt`: the initial gossip encryption key.

use model::GossipKey;

use crate::error::ConfigError;
use crate::read::switch;
use crate::settings::Settings;
use crate::warning::Warning;

/// Gossip keyring configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipKeys {
    /// `encrypt`: the key that seeds the keyring.
    pub first: Option<GossipKey>,
    /// `disable_keyring_file`: does not persist the keyring.
    pub in_memory: bool,
}

impl GossipKeys {
    pub(super) fn build(
        settings: &Settings,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let first = settings.text("encrypt").map(GossipKey::parse).transpose();
        let first = first.map_err(ConfigError::Encrypt)?;
        warnings.extend(first.is_some().then_some(Warning::NoGossip));
        Ok(Self { first, in_memory: switch(settings, "disable_keyring_file") })
    }
}
