//! Agent settings used by the local registry.

use std::{fmt, ops::RangeInclusive, path::PathBuf};

use checks::AgentTls;
use config::CheckSettings;
use model::Node;

/// Settings of the local registry, fixed when the registry is opened.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This node's catalog row. Services and checks are registered under the node's name and in its
    /// partition.
    pub node: Node,
    /// Directory for persisted registrations. `None` keeps them in memory only.
    pub data_dir: Option<PathBuf>,
    /// Script permissions and output limits for checks.
    pub checks: CheckSettings,
    /// The agent's CAs and certificate, if checks use them.
    pub agent_tls: Option<AgentTls>,
    /// Port range for sidecars registered without a port. `None` rejects such sidecars.
    pub sidecar_ports: Option<RangeInclusive<u16>>,
    /// Port range for the listeners of exposed checks. With `None`, no check is exposed.
    pub expose_ports: Option<RangeInclusive<u16>>,
    /// Enables merging of central config entries into proxies.
    pub central_config: bool,
    /// Marks the catalog rows of mesh gateways as able to select named ports. For a server, the
    /// apply version shows that.
    pub marks_gateways: bool,
}

/// Origin of a registration. Determines which script setting applies and whether the definition is
/// persisted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Api,
    /// A configuration file, or the agent itself.
    File,
}

impl Source {
    /// Returns the name that Consul uses in persisted files.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Api => "remote",
            Self::File => "local",
        }
    }

    /// Parses the source name of a persisted file. Files from old releases have an empty name,
    /// which means the API.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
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
