//! The complete list of a destination's proxies. `Facts` lists only a sample of them, but calls can
//! fail at any proxy.

use model::CheckServiceNode;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PathKind {
    #[default]
    Sidecar,
    Native,
    TerminatingGateway,
    MeshGateway,
}

#[derive(Default)]
pub(super) struct Proxies {
    pub(super) gateways: Vec<Proxy>,
    /// The proxies of each target, in the order of the targets in the facts.
    pub(super) targets: Vec<Vec<Proxy>>,
}

pub(super) struct Proxy {
    pub(super) kind: PathKind,
    pub(super) row: CheckServiceNode,
    pub(super) is_in_service: bool,
    /// `true` if a peer that imports the proxy's service also imports the name of its node.
    pub(super) is_replicated: bool,
    pub(super) is_checked_only_at_node_address: bool,
    /// The port with which the instance is registered, if its sidecar forwards to a different port.
    pub(super) other_registered_port: Option<u16>,
}
