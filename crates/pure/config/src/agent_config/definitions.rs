//! Services, checks and config entries defined in configuration files, and check execution
//! settings.

use std::fmt;
use std::time::Duration;

use serde_json::{Map, Value};

use crate::error::ConfigError;
use crate::read::{duration, is_enabled};
use crate::setting::Origin;
use crate::settings::Settings;

/// Service, check and config entry definitions as raw JSON, to be decoded by
/// [`crate::FileDefinitions`].
///
/// Services and checks are normalized to their JSON shape; their field names may be in snake_case
/// or CamelCase. In config entries from HCL files, objects are still represented as single-element
/// lists.
#[derive(Clone, PartialEq, Default)]
pub struct Definitions {
    /// `service` and `services`, in source order.
    pub services: Vec<Definition>,
    /// `check` and `checks`, in source order.
    pub checks: Vec<Definition>,
    /// `config_entries.bootstrap`, in source order.
    pub config_entries: Vec<Definition>,
}

/// A raw service, check or config entry definition.
#[derive(Clone)]
pub struct Definition {
    pub object: Map<String, Value>,
    /// The source file, and the position of the key that contains this definition.
    pub origin: Origin,
}

/// Formats only the origin, because a definition may contain tokens.
impl fmt::Debug for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Definition").field("origin", &self.origin).finish_non_exhaustive()
    }
}

/// Compares contents only, ignoring the origin.
impl PartialEq for Definition {
    fn eq(&self, other: &Self) -> bool {
        self.object == other.object
    }
}

/// Agent-wide health check settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckSettings {
    /// `check_output_max_size`, in bytes; at least 1, 4096 by default.
    pub output_max_size: usize,
    /// `check_update_interval`: minimum interval between catalog syncs when only a check's output
    /// has changed; 5 min by default.
    pub update_interval: Duration,
    /// `enable_script_checks`: allows script checks to be registered through the HTTP API.
    pub enable_remote_scripts: bool,
    /// `enable_local_script_checks`: allows script checks from files. Defaults to
    /// `enable_script_checks`.
    pub enable_local_scripts: bool,
    /// `enable_agent_tls_for_checks`: checks use the agent's CA and certificate.
    pub uses_agent_tls: bool,
    /// `server_name`: a name that a check accepts in its target's certificate, besides the target's
    /// host name. It applies only with `uses_agent_tls`.
    pub server_name: Option<String>,
    /// `discard_check_output`.
    pub discards_output: bool,
}

impl Definitions {
    pub(super) fn build(settings: &Settings) -> Self {
        Self {
            services: definitions_at(settings, "services"),
            checks: definitions_at(settings, "checks"),
            config_entries: definitions_at(settings, "config_entries.bootstrap"),
        }
    }
}

fn definitions_at(settings: &Settings, path: &str) -> Vec<Definition> {
    let blocks = settings.blocks_with_origin(path).into_iter();
    blocks.map(|(object, origin)| Definition { object, origin }).collect()
}

/// Formats only the counts, because definitions may contain tokens.
impl fmt::Debug for Definitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Definitions")
            .field("services", &self.services.len())
            .field("checks", &self.checks.len())
            .field("config_entries", &self.config_entries.len())
            .finish()
    }
}

impl CheckSettings {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let output_max_size =
            settings.int("check_output_max_size").and_then(|size| usize::try_from(size).ok());
        let remote = is_enabled(settings, "enable_script_checks");
        Ok(Self {
            output_max_size: output_max_size
                .filter(|size| *size > 0)
                .ok_or(ConfigError::CheckOutputMaxSize)?,
            update_interval: duration(settings, "check_update_interval")?,
            enable_remote_scripts: remote,
            enable_local_scripts: settings.bool("enable_local_script_checks").unwrap_or(remote),
            server_name: settings.text("server_name").map(str::to_owned),
            discards_output: is_enabled(settings, "discard_check_output"),
            uses_agent_tls: is_enabled(settings, "enable_agent_tls_for_checks"),
        })
    }
}
