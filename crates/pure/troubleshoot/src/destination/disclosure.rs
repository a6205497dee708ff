//! The inquiry that a cluster sends to its peer, and the limits of the reply.
//!
//! A reply says no more than the peering already replicates, plus the kind of each fault, the
//! effect of the intentions on the source that was named, and the outcome of that source's calls.
//! It has no free text and no address.
//!
//! The same restriction is applied to a reply that arrives, because the peer may have skipped it.

use mesh::DefaultPolicy;
use model::{
    NodeName, PeerName, QualifiedName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    intention::Caller,
    mesh::port::is_valid_name,
    tenancy::default_name,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader, Store,
    query::{LeaderView, PeeringGet},
};

use super::{
    facts::{Access, Facts, MAX_PATHS, MAX_TARGETS, Path, PathKind, Paths, Target},
    gather::DestinationQuery,
    names::{MAX_NAME_BYTES, plain_name},
    reachability::GatewayDials,
    wording::{Subject, service_in, service_name},
};
use crate::observed::catalog_permissions;

/// Maximum size of a reply, in bytes.
pub(super) const MAX_REPLY_BYTES: usize = 64 << 10;

/// A request for the facts about a service that the peer exports to the sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Inquiry {
    /// A service of the sender. The stream, not the inquiry, determines its peer.
    pub source: QualifiedName,
    pub destination: QualifiedName,
    /// The port that the source names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    /// `true` if the peer should reply without making test connections.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_passive: bool,
}

impl Inquiry {
    pub fn about(subject: &Subject, is_passive: bool) -> Self {
        let source = service_name(&subject.source.service);
        let destination = service_name(&subject.destination);
        Self { source, destination, port: subject.port.clone(), is_passive }
    }

    /// Returns the permissions for seeing a peer's reply: `peering:read`, and read access to all
    /// services and nodes, because a reply names instances and nodes of the peer.
    pub fn required_permissions(partition: &Str) -> Required {
        let peering =
            Permission::unnamed(Resource::Peering, Read, &Tenancy::of_partition(partition));
        Required::All(vec![peering, catalog_permissions(partition)])
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Returns `None` unless the inquiry names two single services.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let inquiry: Self = serde_json::from_slice(bytes).ok()?;
        let Self { source, destination, .. } = &inquiry;
        let names: [&str; 4] =
            [&source.namespace, &source.name, &destination.namespace, &destination.name];
        let is_single = |name: &str| (1..=MAX_NAME_BYTES).contains(&name.len()) && name != "*";
        let is_valid =
            names.into_iter().all(is_single) && inquiry.port.as_deref().is_none_or(is_valid_name);
        is_valid.then_some(inquiry)
    }

    /// Reads the facts for the peering named `peer` in `partition`.
    pub fn read(
        self,
        store: &Store,
        leader: &dyn LeaderView,
        (partition, peer): (Str, PeerName),
        datacenter: Str,
        default: DefaultPolicy,
    ) -> (Facts, GatewayDials) {
        let source = Caller { peer, service: service_in(&default_name(), &self.source) };
        let destination = service_in(&partition, &self.destination);
        let query = DestinationQuery { source, destination, port: self.port, datacenter, default };
        let reader = Reader::new(store);
        let (mut facts, dials) = query.read_without_export_hints(&reader, leader);
        facts.hides_instances = peering::hides_instances(&reader, &partition, &query.source.peer);
        (facts, dials)
    }
}

impl Facts {
    /// Encodes the part that the source's peer is entitled to.
    pub fn to_reply(&self) -> Vec<u8> {
        let mut reply = self.restricted();
        if self.hides_instances {
            reply.remove_names();
        }
        serde_json::to_vec(&reply).unwrap_or_default()
    }

    /// Removes the node names and instance IDs that [`Self::restricted`] keeps.
    fn remove_names(&mut self) {
        let targets = self.targets.iter_mut().flat_map(|target| &mut target.paths.listed);
        for path in targets.chain(&mut self.gateways.listed) {
            path.node = NodeName::default();
            path.instance = Str::default();
        }
        for observation in &mut self.observations.listed {
            observation.node = NodeName::default();
        }
        self.reachability.remove_names();
    }

    /// Decodes a peer's reply. Returns `None` if it is too large or malformed.
    pub fn from_reply(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > MAX_REPLY_BYTES {
            return None;
        }
        serde_json::from_slice::<Self>(bytes).ok().as_ref().map(Self::restricted)
    }

    /// Returns the facts that a peer may see. Every field is listed, so that a new one is not
    /// disclosed by default.
    fn restricted(&self) -> Self {
        let target = |target: &Target| Target {
            name: None,
            is_destination: target.is_destination,
            is_registered: target.is_registered,
            is_empty_subset: target.is_empty_subset,
            is_closed_by_jwt: target.is_closed_by_jwt,
            paths: restricted_paths(&target.paths, target.is_destination),
            access: (target.access.as_ref()).map(|access| Access {
                verdict: access.verdict,
                needs_jwt: access.needs_jwt,
                is_wildcard_denial: access.is_wildcard_denial,
                group: None,
                evidence: Vec::new(),
            }),
            hints: Vec::new(),
        };
        Self {
            consumer: plain_name(&self.consumer).into(),
            partition: plain_name(&self.partition),
            is_exported: self.is_exported,
            cannot_write: self.cannot_write,
            is_about_port: self.is_about_port,
            other_ports: self.other_ports.as_ref().map(|it| Box::new(it.restricted())),
            gateways: restricted_paths(&self.gateways, true),
            targets: self.targets.iter().take(MAX_TARGETS).map(target).collect(),
            is_routed: self.is_routed,
            has_more_targets: self.has_more_targets || self.targets.len() > MAX_TARGETS,
            has_rewrite: self.has_rewrite,
            observations: self.observations.restricted(),
            reachability: self.reachability.restricted(),
            hides_instances: false,
            hints: Vec::new(),
        }
    }
}

/// Returns the facts in the peer's latest reply about a call. The server repeats the inquiry for as
/// long as queries ask for the reply, since a query cannot wait for the peer.
///
/// Returns `None` before the first reply, and if the peer cannot be asked or ACLs forbid it.
pub fn cached_peer_facts(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    subject: &Subject,
) -> Option<Facts> {
    let partition = subject.destination.tenancy.partition.clone();
    if reader.missing_permission(&Inquiry::required_permissions(&partition)).is_some() {
        return None;
    }
    let row = reader.query_unfiltered(&PeeringGet { partition, name: subject.peer.clone() })?;
    let reply = leader.peer_reply(&row.peering.id, &Inquiry::about(subject, true).encode())?;
    Some(Facts::from_reply(&reply)?.about(subject))
}

/// Keeps only the names that the peer imports anyway: those of the export's own instances and their
/// nodes, and the nodes of mesh gateways.
fn restricted_paths(paths: &Paths, is_exported: bool) -> Paths {
    let path = |path: &Path| {
        let is_replicated = is_exported
            && match path.kind {
                PathKind::Sidecar | PathKind::Native => !path.instance.is_empty(),
                PathKind::MeshGateway => true,
                PathKind::TerminatingGateway => false,
            };
        let name = |name: &str| if is_replicated { plain_name(name) } else { Str::default() };
        Path {
            kind: path.kind,
            node: name(&path.node).into(),
            instance: name(&path.instance),
            is_in_service: path.is_in_service,
            fault: path.fault,
            is_node_failed: path.is_node_failed,
            cause: path.cause,
            internal: None,
        }
    };
    Paths {
        total: paths.total,
        in_service: paths.in_service,
        listed: paths.listed.iter().take(MAX_PATHS).map(path).collect(),
        is_hidden: paths.is_hidden,
        stale: paths.stale,
    }
}
