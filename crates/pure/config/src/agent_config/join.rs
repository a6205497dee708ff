//! `retry_join` and the other settings for finding the cluster.

use std::time::Duration;

use crate::discovery::{Discovery, DiscoveryError};
use crate::error::ConfigError;
use crate::read::{duration, is_enabled, non_negative_int};
use crate::settings::Settings;
use crate::warning::Warning;

/// One source of agents to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JoinTarget {
    /// An IP address or DNS name, with an optional port.
    Address(String),
    Discovery(Discovery),
}

impl JoinTarget {
    pub(super) fn parse(value: &str) -> Result<Vec<Self>, DiscoveryError> {
        if Discovery::is_discovery(value) {
            return Ok(vec![Self::Discovery(Discovery::parse(value)?)]);
        }
        // Split the value, because an address template may have expanded to several addresses.
        Ok(value.split_whitespace().map(|it| Self::Address(it.into())).collect())
    }
}

/// Settings for joining the LAN gossip pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinConfig {
    /// `true` if `retry_join` has a value, even one that is skipped. Such an agent is meant to be
    /// part of a larger cluster.
    pub is_configured: bool,
    /// The usable values of `retry_join`.
    pub targets: Vec<JoinTarget>,
    pub retry_interval: Duration,
    /// `retry_max`: retries of the first join after which the agent exits; 0 means unlimited.
    pub max_retries: u32,
    pub rejoin_after_leave: bool,
}

impl JoinConfig {
    /// Reads the settings. The caller must already have resolved their address templates.
    pub(super) fn build(
        settings: &Settings,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let values = settings.strings("retry_join");
        let mut targets = Vec::new();
        for (index, value) in values.iter().enumerate() {
            match JoinTarget::parse(value) {
                Ok(parsed) => targets.extend(parsed),
                Err(cause) => warnings.push(Warning::JoinTargetSkipped { index, cause }),
            }
        }
        Ok(Self {
            is_configured: values.iter().any(|value| !value.trim().is_empty()),
            targets,
            retry_interval: duration(settings, "retry_interval")?,
            max_retries: non_negative_int(settings, "retry_max")?,
            rejoin_after_leave: is_enabled(settings, "rejoin_after_leave"),
        })
    }
}
