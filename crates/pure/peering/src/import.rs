//! Payloads of the stream to rows of our catalog, and why one is refused.

mod error;
mod instance;
mod list;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::peering::TrustBundle;
use model::{CheckServiceNode, Node, QualifiedName, Str};
use state::{ImportedService, MAX_IMPORT_BYTES};
use wire::fields::fields;
use wire::peering::{PeeringServerAddresses, PeeringTrustBundle};
use wire::{Any, Message};

use crate::clip::clip;
use crate::identity::ServiceName;
use crate::{PeerList, Resource, resource::ENTRIES};

pub use error::ImportError;
pub use list::ListReader;

/// Most bytes of memory that the rows of a service may take besides their texts, roughly. No
/// message of an official peer, whose limit is 8 MiB, comes near it.
const MAX_ROWS_BYTES: usize = 100 * 1024 * 1024;
/// What an instance and its node count for among them.
const INSTANCE_BYTES: usize = 1024;
/// What a check counts for among them.
const CHECK_BYTES: usize = 512;

/// Most bytes of the name of a service, a node, an instance or a check.
const MAX_NAME: usize = 1024;

/// Most names on a list.
const MAX_NAMES: usize = 500_000;

/// Under which names imported rows are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalNames {
    /// Our name for the exporter.
    pub peer_name: Str,
    /// The partition of the peering.
    pub partition: Str,
}

/// What a response asks the server to write.
#[derive(Clone, Debug, PartialEq)]
pub enum ImportRequest {
    /// Replace all rows of one service of this peer. It is complete, and every instance carries its
    /// name and the exporter's namespace. Instances are sorted by node and id in lower case; those
    /// of one node share its row.
    Service(ImportedService),
    /// Remove all rows of this peer but those of the listed names and of their
    /// `<name>-sidecar-proxy`.
    List(PeerList),
    /// Remove what an earlier stream left of synthetic proxies: the peer has none for these
    /// services. No response asks for it; it follows from the first list of a stream.
    Unproxied(Vec<QualifiedName>),
    /// Replace the peer's roots, also those that the next dial trusts.
    TrustBundle(TrustBundle),
    /// Replace the addresses that the next dial tries; never empty.
    ServerAddresses(Vec<Str>),
}

/// The name and the namespace of a service.
pub(crate) fn qualified_name(service: &ImportedService) -> QualifiedName {
    QualifiedName { namespace: service.namespace.clone(), name: service.name.clone() }
}

/// Reads the payload of an upsert.
///
/// # Errors
/// The first thing that is wrong with it; the text is sent back to the exporter.
pub fn read(
    resource: Resource,
    id: &str,
    payload: &Any,
    local: &LocalNames,
    lists: &mut ListReader,
) -> Result<ImportRequest, ImportError> {
    if payload.type_url != resource.url() {
        let found = clip(&payload.type_url).to_owned();
        return Err(ImportError::PayloadType { expected: resource.url(), found });
    }
    let bytes = payload.value.as_slice();
    Ok(match resource {
        Resource::ExportedService => ImportRequest::Service(service(id, bytes, local)?),
        Resource::ExportedServiceList => ImportRequest::List(lists.read(bytes)?),
        Resource::TrustBundle => ImportRequest::TrustBundle(trust_bundle(decoded(bytes)?, local)?),
        Resource::ServerAddresses => {
            ImportRequest::ServerAddresses(server_addresses(&decoded(bytes)?)?)
        }
    })
}

/// A message that is stored as one entry of the log: one that is larger is not even decoded.
fn decoded<M: Message + Default>(bytes: &[u8]) -> Result<M, ImportError> {
    if bytes.len() > MAX_IMPORT_BYTES {
        return Err(ImportError::LargePayload { limit: MAX_IMPORT_BYTES });
    }
    Ok(M::decode(bytes)?)
}

/// About what the rows of an instance cost in memory beside their texts: more than their bytes on
/// the wire.
pub(crate) fn instance_cost(instance: &CheckServiceNode) -> usize {
    INSTANCE_BYTES + instance.checks.len() * CHECK_BYTES
}

/// The rows of one service, from an encoded ExportedService, of which one entry at a time is
/// decoded. Of two entries for one instance, and of two sets of data for one node, the first wins,
/// as at official importers.
///
/// # Errors
/// Names the entry and the field.
pub fn service(
    id: &str,
    payload: &[u8],
    local: &LocalNames,
) -> Result<ImportedService, ImportError> {
    if id.len() > MAX_NAME {
        return Err(ImportError::LongName { field: "ResourceID".to_owned(), limit: MAX_NAME });
    }
    let name = imported_name(id);
    if name.name.is_empty() {
        return Err(ImportError::NoResourceId);
    }
    let mut nodes: BTreeMap<String, Arc<Node>> = BTreeMap::new();
    let mut rows: BTreeMap<(String, String), CheckServiceNode> = BTreeMap::new();
    let mut room = MAX_ROWS_BYTES;
    for (entry, instance) in entries(payload).enumerate() {
        let mut row =
            instance::InstanceReader { entry, name: &name, local }.read(instance?, room)?;
        room = room.saturating_sub(instance_cost(&row));
        // The store knows no case in names of nodes and ids.
        let node = row.node.node.to_lowercase();
        row.node = nodes.entry(node.clone()).or_insert(row.node).clone();
        let key = (node, row.service.id.to_lowercase());
        rows.entry(key).or_insert(row);
    }
    let QualifiedName { namespace, name } = name;
    let instances = rows.into_values().collect();
    Ok(ImportedService { namespace, name, instances, from: None, until: None })
}

/// The contents of a message's first field.
fn entries(payload: &[u8]) -> impl Iterator<Item = Result<&[u8], ImportError>> {
    fields(payload).filter_map(|field| match field {
        Ok((ENTRIES, content)) => Some(Ok(content)),
        Ok(_) => None,
        Err(malformed) => Some(Err(malformed.into())),
    })
}

/// The exporter's partition is its own business: what it sends is in the partition of the peering.
/// Its namespace is in lower case here, as in every request that asks for it.
pub(crate) fn imported_name(text: &str) -> QualifiedName {
    let ServiceName { namespace, name, .. } = ServiceName::parse(text, "");
    QualifiedName { namespace: namespace.to_lowercase().into(), name }
}

/// The peer's roots under our names, each PEM with a final newline. Whether they parse is for the
/// server to check.
///
/// # Errors
/// An empty trust domain; no roots: stored, they would turn the next dial to plaintext.
pub fn trust_bundle(
    payload: PeeringTrustBundle,
    local: &LocalNames,
) -> Result<TrustBundle, ImportError> {
    if payload.trust_domain.is_empty() {
        return Err(ImportError::NoTrustDomain);
    }
    if payload.root_pe_ms.is_empty() {
        return Err(ImportError::NoRoots);
    }
    let newline_terminated = |mut pem: String| {
        if !pem.ends_with('\n') {
            pem.push('\n');
        }
        pem
    };
    Ok(TrustBundle {
        trust_domain: payload.trust_domain.into(),
        peer_name: local.peer_name.clone(),
        partition: local.partition.clone(),
        root_pems: payload.root_pe_ms.into_iter().map(newline_terminated).collect(),
        exported_partition: payload.exported_partition.into(),
        ..TrustBundle::default()
    })
}

/// The addresses at which the peer can be dialed.
///
/// # Errors
/// No address, or an empty one: stored, either would turn a dialer into an acceptor.
pub fn server_addresses(payload: &PeeringServerAddresses) -> Result<Vec<Str>, ImportError> {
    if payload.addresses.is_empty() || payload.addresses.iter().any(String::is_empty) {
        return Err(ImportError::NoAddresses);
    }
    Ok(payload.addresses.iter().map(|address| address.as_str().into()).collect())
}

#[cfg(test)]
mod tests;
