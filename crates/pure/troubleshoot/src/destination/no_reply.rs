//! The finding about a peer that supplied no facts, with the commands to run there instead.

use model::{Str, tenancy::DEFAULT};
use serde::{Deserialize, Serialize};

use super::{
    names::plain_name,
    wording::{Subject, qualified},
};
use crate::{
    commands::{Command, PeeringVerb, Scope},
    report::{Code, Finding},
};

/// The reason why a peer supplied no facts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unchecked {
    NotConnected,
    /// The peer runs Consul, or a version of Proconsul without inquiries.
    Unsupported,
    RateLimited,
    Timeout,
    /// The peer rejected the inquiry, or its reply cannot be decoded.
    Invalid,
}

/// An inquiry that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoReply {
    pub reason: Unchecked,
    /// The peering's partition at the peer, as the peer states it. Empty if it is not known.
    pub remote_partition: Str,
}

impl NoReply {
    /// Reports that the peer's hops are unknown. The commands only read, and Consul has them too.
    pub fn finding(&self, subject: &Subject) -> Finding {
        let Subject { source, destination, peer, .. } = subject;
        let name = qualified(destination);
        let reason = match self.reason {
            Unchecked::NotConnected => "it is not connected",
            Unchecked::Unsupported => "it runs Consul or an earlier Proconsul, and cannot be asked",
            Unchecked::RateLimited => "it was asked too often; try again in a second",
            Unchecked::Timeout => "it did not reply in time",
            Unchecked::Invalid => "it sent no valid reply",
        };
        let summary = format!("the state of {name} in {peer} is unknown: {reason}");
        let partition = plain_name(&self.remote_partition);
        let partition = if partition.is_empty() { DEFAULT } else { &*partition };
        let namespace = &*destination.tenancy.namespace;
        let in_partition = Scope::partition(partition).without_defaults();
        let scope = Scope::new(partition, namespace).without_defaults();
        // Consul's `intention match` omits each source's peer, so the entry itself is read.
        Finding::new(Code::DestinationUnchecked, summary)
            .fix(format!(
                "Find the peer's name for this cluster, and check that {name} is exported to that \
                 name, has a sidecar, has no critical check on its path, and allows {} with that \
                 name as its Peer, in its own intentions or those of '*'.",
                qualified(&source.service)
            ))
            .in_peer(&**peer)
            .command(Command::Peering { verb: PeeringVerb::List, scope: in_partition, name: "" })
            .command(Command::ReadConfig {
                scope: in_partition,
                kind: "exported-services",
                name: partition,
            })
            .command(Command::Services(scope))
            .command(Command::CriticalChecks(scope))
            .command(Command::ReadConfig {
                scope,
                kind: "service-intentions",
                name: &destination.name,
            })
    }
}
