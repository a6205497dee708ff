//! `encrypt`: the initial gossip encryption key.

use model::GossipKey;

use crate::error::ConfigError;
use crate::read::is_enabled;
use crate::settings::Settings;
use crate::warning::Warning;

/// Gossip keyring configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipKeys {
    /// `encrypt`: the key that seeds the keyring.
    pub initial_key: Option<GossipKey>,
    /// `disable_keyring_file`: keeps the keyring in memory instead of persisting it.
    pub in_memory: bool,
}

impl GossipKeys {
    pub(super) fn build(
        settings: &Settings,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let initial_key = settings.text("encrypt").map(GossipKey::parse).transpose();
        let initial_key = initial_key.map_err(ConfigError::Encrypt)?;
        warnings.extend(initial_key.is_some().then_some(Warning::GossipKeyUnused));
        Ok(Self { initial_key, in_memory: is_enabled(settings, "disable_keyring_file") })
    }
}
