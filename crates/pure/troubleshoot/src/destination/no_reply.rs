//! The finding about a peer that supplied no facts, with the commands to run there instead.

use model::{Str, tenancy::DEFAULT};
use serde::{Deserialize, Serialize};
use syntax::shell::quoted;

use super::{
    names::plain_name,
    wording::{Subject, qualified},
};
use crate::{
    commands::consul_tenancy_flag,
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
        let Subject { source, destination, peer } = subject;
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
        let in_partition = consul_tenancy_flag("partition", partition);
        let flags = format!("{in_partition}{}", consul_tenancy_flag("namespace", namespace));
        // Consul's `watch` has no flags for the tenancy.
        let environment: String = [("PARTITION", partition), ("NAMESPACE", namespace)]
            .iter()
            .filter(|(_, value)| *value != DEFAULT)
            .map(|(variable, value)| ["CONSUL_", variable, "=", &quoted(value), " "].concat())
            .collect();
        let entry = quoted(partition);
        let service = quoted(&destination.name);
        // Consul's `intention match` omits each source's peer, so the entry itself is read.
        Finding::new(Code::DestinationUnchecked, summary)
            .detail(format!("In {peer}, check in the order of the commands:"))
            .detail("1. its name for this cluster;")
            .detail(format!("2. that {name} is exported to that name;"))
            .detail(format!("3. that {name} has a sidecar;"))
            .detail("4. that no check of the service, its sidecar or a mesh gateway is critical;")
            .detail(format!(
                "5. that a source with that name as its Peer allows {}. If there is none, see the \
                 entry named '*'.",
                qualified(&source.service)
            ))
            .actor(&**peer)
            .command(format!("consul peering list{in_partition}"))
            .command(format!(
                "consul config read{in_partition} -kind exported-services -name {entry}"
            ))
            .command(format!("consul catalog services{flags}"))
            .command(format!("{environment}consul watch -type checks -state critical"))
            .command(format!("consul config read{flags} -kind service-intentions -name {service}"))
    }
}
