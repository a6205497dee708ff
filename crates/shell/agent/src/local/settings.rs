//! What the local registry must know about its agent.

use std::{fmt, ops::RangeInclusive, path::PathBuf};

use config::CheckRules;
use model::Node;

/// The settings, given once when the registry is opened.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The node's complete row: services and checks are registered under its name, in its
    /// partition.
    pub node: Node,
    /// Where registrations are kept. `None` keeps them only in memory.
    pub data_dir: Option<PathBuf>,
    /// How checks may run and report.
    pub checks: CheckRules,
    /// The ports for sidecars that are registered without one. `None` refuses such sidecars.
    pub sidecar_ports: Option<RangeInclusive<u16>>,
    /// Whether proxies do what config entries say of them.
    pub central_config: bool,
}

/// Who registered something. Scripts from files need a narrower permission than scripts from the
/// network, and definitions from files are not stored a second time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The HTTP API.
    Api,
    /// A configuration file, or the agent itself.
    File,
}

impl Source {
    /// The word that the official build writes for it in stored files.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Api => "remote",
            Self::File => "local",
        }
    }

    /// Reads that word. Files of old releases have none.
    pub(super) fn parse(word: &str) -> Option<Self> {
        match word {
            "remote" | "" => Some(Self::Api),
            "local" => Some(Self::File),
            _ => None,
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
