//! What every page shows beside its own facts, and what its reader may do.

use model::Str;

/// About the agent that serves the page and the person who reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shell {
    /// This cluster's datacenter.
    pub datacenter: Str,
    /// The product's version.
    pub version: Str,
    /// Path below which the UI is served, with a slash at both ends: `ui_config.content_path`.
    pub base: Str,
    /// Where the HTTP API answers, as commands name it: `http://127.0.0.1:8500`.
    pub address: Str,
    /// Whether this cluster may have peers.
    pub peering: Switch,
    /// Who reads the page.
    pub visitor: Visitor,
    /// The decision for calls that no intention matches.
    pub intention_policy: IntentionPolicy,
}

/// The agent's default intention policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntentionPolicy {
    /// Whether callers of this cluster are allowed.
    pub allows_local: bool,
    /// Whether callers are allowed from the peers that a service is exported to.
    pub allows_peers: bool,
}

/// Who reads a page, as far as the cluster knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visitor {
    /// Access control is off: nobody is told apart.
    Anybody,
    /// Somebody without a token.
    Anonymous,
    /// Somebody with a token.
    Holder {
        /// What the token is called: its description.
        name: Str,
        /// Its public ID.
        accessor: Str,
    },
    /// Somebody whose token is unknown by now: the page is the one for those without.
    Former,
}

/// A capability that an operator turns on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Switch {
    /// It is on.
    On,
    /// It is off.
    Off {
        /// What to write into the configuration: `peering { enabled = true }`.
        setting: Str,
    },
}

impl Shell {
    /// An agent with the usual paths, with peering, and without access control.
    pub fn new(datacenter: &str, version: &str) -> Self {
        Self {
            datacenter: datacenter.into(),
            version: version.into(),
            base: "/ui/".into(),
            address: "http://127.0.0.1:8500".into(),
            peering: Switch::On,
            visitor: Visitor::Anybody,
            intention_policy: IntentionPolicy { allows_local: true, allows_peers: false },
        }
    }

    /// The setting that would turn peering on; `None` when it is on.
    pub(crate) fn peering_setting(&self) -> Option<&str> {
        match &self.peering {
            Switch::On => None,
            Switch::Off { setting } => Some(setting),
        }
    }
}
