//! Validates stream payloads and converts them to catalog rows.
//!
//! Payloads are untrusted. They are decoded one entry at a time against size limits, so a small
//! message cannot expand into unbounded memory. Peer name and partition are always overwritten with
//! local values.

mod error;
mod instance;
mod list;
mod rows;
mod skipped;
mod update;

use model::{
    CheckServiceNode, QualifiedName, Str,
    join::{DeniedHost, MAX_REMOVALS},
    peering::TrustBundle,
};
use state::{ImportedService, MAX_IMPORT_BYTES};
use wire::fields::fields;
use wire::peering::{PeeringServerAddresses, PeeringTrustBundle};
use wire::{Any, Message};

use crate::identity::WireName;
use crate::truncate::truncate_untrusted;
use crate::{PeerList, Resource, removals, resource::ENTRIES_FIELD};

pub use error::ImportError;
pub use list::ListReader;
pub(crate) use rows::{InstanceKey, InstanceRows, instance_key};
pub use skipped::SkippedInstances;
pub use update::ServiceDelta;
pub(crate) use update::{MAX_UPDATE_BYTES, PartialDelta};

/// Approximate memory limit for the catalog rows of one service payload, in bytes, not counting
/// string contents. Messages from Consul are at most 8 MiB and stay well below this limit.
const MAX_ROWS_BYTES: usize = 100 * 1024 * 1024;
/// Bytes charged against [`MAX_ROWS_BYTES`] for an instance and its node.
const INSTANCE_BYTES: usize = 1024;
/// Bytes charged against [`MAX_ROWS_BYTES`] for a check.
const CHECK_BYTES: usize = 512;

/// Maximum length of a service, node, instance or check name, in bytes.
pub(crate) const MAX_NAME_LEN: usize = 1024;

/// Maximum length of a trust domain, in bytes.
const MAX_DOMAIN_LEN: usize = 253;

/// Maximum number of names in a service list.
const MAX_LIST_NAMES: usize = 500_000;

/// Peer name and partition under which imported rows are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalNames {
    /// Local name of the exporting peer.
    pub peer_name: Str,
    /// Partition of the peering.
    pub partition: Str,
}

/// A write to the local store, derived from a peer's response.
#[derive(Clone, Debug, PartialEq)]
pub enum ImportRequest {
    /// Replaces all rows of one imported service with the given instances.
    ///
    /// Every instance carries the service's name and the exporter's namespace. Instances are sorted
    /// by lowercase node name and ID. Instances on the same node share one node row.
    Service(ImportedService),
    /// Changes some instances of a service, and compares the result with the peer's digest.
    Delta(Box<ServiceDelta>),
    /// Verifies that the stored rows of a service, which the peer did not resend, have this
    /// fingerprint.
    Unchanged(QualifiedName, [u8; 16]),
    /// Removes all services imported from the peer, except the listed services and their synthetic
    /// `<name>-sidecar-proxy` services.
    List(PeerList),
    /// Removes the synthetic proxies of these services, which an earlier stream imported but the
    /// peer no longer exports. The link derives this request from the first service list of a
    /// stream; the peer does not send it.
    RemoveProxies(Vec<QualifiedName>),
    /// Removes the services that the allow-list excludes. The writer queues this request itself.
    Prune,
    /// Replaces the peer's CA roots. The next connection to the peer is verified against the new
    /// roots. Also replaces the peer's removed hosts, if it sent them.
    TrustBundle(TrustBundle, Option<Vec<DeniedHost>>),
    /// Replaces the server addresses at which the peer is dialed. The list is never empty.
    ServerAddresses(Vec<Str>),
}

impl ImportRequest {
    /// Returns the instances that the request writes, if it is a whole service or a delta.
    pub(crate) fn upserts(&self) -> Option<&ImportedService> {
        match self {
            Self::Service(service) => Some(service),
            Self::Delta(delta) => Some(&delta.upserts),
            _ => None,
        }
    }

    pub(crate) fn as_delta(&self) -> Option<&ServiceDelta> {
        if let Self::Delta(delta) = self { Some(delta) } else { None }
    }
}

pub(crate) fn qualified_name(service: &ImportedService) -> QualifiedName {
    QualifiedName { namespace: service.namespace.clone(), name: service.name.clone() }
}

/// Decodes and validates the payload of an upsert. A service's invalid instances go to `skipped`.
///
/// # Errors
/// Returns the first failure of the payload as a whole. Its text is sent back to the exporter.
pub fn decode_upsert(
    resource: Resource,
    id: &str,
    payload: &Any,
    local: &LocalNames,
    lists: &mut ListReader,
    skipped: &mut SkippedInstances,
) -> Result<ImportRequest, ImportError> {
    if payload.type_url != resource.url() {
        let actual = truncate_untrusted(&payload.type_url).to_owned();
        return Err(ImportError::PayloadType { expected: resource.url(), actual });
    }
    let bytes = payload.value.as_slice();
    Ok(match resource {
        Resource::ExportedService => {
            ImportRequest::Service(decode_valid_instances(id, bytes, local, skipped)?)
        }
        Resource::ExportedServiceList => ImportRequest::List(lists.read(bytes)?),
        Resource::TrustBundle => {
            let payload: PeeringTrustBundle = decode_bounded(bytes)?;
            let invalid = ImportError::InvalidRemovals { limit: MAX_REMOVALS };
            let removed =
                payload.removals.as_ref().map(|it| removals::from_wire(it).ok_or(invalid));
            let removed = removed.transpose()?;
            ImportRequest::TrustBundle(convert_trust_bundle(payload, local)?, removed)
        }
        Resource::ServerAddresses => {
            ImportRequest::ServerAddresses(convert_server_addresses(&decode_bounded(bytes)?)?)
        }
    })
}

/// Decodes a message that must fit in a single Raft log entry. Oversized input is rejected before
/// decoding.
fn decode_bounded<M: Message + Default>(bytes: &[u8]) -> Result<M, ImportError> {
    if bytes.len() > MAX_IMPORT_BYTES {
        return Err(ImportError::PayloadTooLarge { limit: MAX_IMPORT_BYTES });
    }
    Ok(M::decode(bytes)?)
}

/// Estimates the memory used by an instance's catalog rows, in bytes, excluding string contents.
/// The decoded rows are larger than their wire encoding.
pub(crate) fn instance_cost(instance: &CheckServiceNode) -> usize {
    INSTANCE_BYTES + instance.checks.len() * CHECK_BYTES
}

/// Converts an encoded ExportedService, all of whose instances must be valid, to catalog rows.
///
/// # Errors
/// The error names the offending entry and field.
pub fn decode_service(
    id: &str,
    payload: &[u8],
    local: &LocalNames,
) -> Result<ImportedService, ImportError> {
    let mut skipped = SkippedInstances::default();
    let service = decode_valid_instances(id, payload, local, &mut skipped)?;
    skipped.cause.map_or(Ok(service), Err)
}

/// Decodes one entry at a time, and adds the invalid ones to `skipped`.
fn decode_valid_instances(
    id: &str,
    payload: &[u8],
    local: &LocalNames,
    skipped: &mut SkippedInstances,
) -> Result<ImportedService, ImportError> {
    if id.len() > MAX_NAME_LEN {
        return Err(ImportError::NameTooLong {
            field: "ResourceID".to_owned(),
            limit: MAX_NAME_LEN,
        });
    }
    let name = imported_name(id);
    if name.name.is_empty() {
        return Err(ImportError::NoResourceId);
    }
    let mut rows = InstanceRows::default();
    let mut budget = MAX_ROWS_BYTES;
    for (entry, instance) in repeated_entries(payload).enumerate() {
        let instance = instance?;
        let reader = instance::InstanceReader { entry, name: &name, local };
        match reader.read(instance, &mut budget) {
            Ok(row) => _ = rows.insert(row),
            Err(error) if error.is_of_one_instance() => skipped.push(instance, error),
            Err(error) => return Err(error),
        }
    }
    let QualifiedName { namespace, name } = name;
    let instances = rows.into_sorted();
    Ok(ImportedService { namespace, name, instances, from: None, until: None })
}

/// Iterates over the encoded entries of the repeated protobuf field with number 1.
fn repeated_entries(payload: &[u8]) -> impl Iterator<Item = Result<&[u8], ImportError>> {
    fields(payload).filter_map(|field| match field {
        Ok((ENTRIES_FIELD, content)) => Some(Ok(content)),
        Ok(_) => None,
        Err(malformed) => Some(Err(malformed.into())),
    })
}

/// Maps a service name from the wire to its local name. The exporter's partition is dropped,
/// because imported services belong to the peering's partition. The namespace is lowercased,
/// because read requests also lowercase it.
pub(crate) fn imported_name(text: &str) -> QualifiedName {
    let WireName { namespace, name, .. } = WireName::parse(text, "");
    QualifiedName { namespace: namespace.to_lowercase().into(), name }
}

/// Converts the peer's trust bundle, applying local names and terminating each PEM with a newline.
/// The server checks that the PEMs parse.
///
/// # Errors
/// Fails if the trust domain is not a DNS name or there are no roots. Storing no roots would make
/// the next dial use plaintext.
pub fn convert_trust_bundle(
    payload: PeeringTrustBundle,
    local: &LocalNames,
) -> Result<TrustBundle, ImportError> {
    if payload.trust_domain.is_empty() {
        return Err(ImportError::NoTrustDomain);
    }
    // Proxies use both names in patterns, cluster names and TLS settings.
    let is_plain_name = |name: &str| {
        name.len() <= MAX_DOMAIN_LEN
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
    };
    if !is_plain_name(&payload.trust_domain) || !is_plain_name(&payload.exported_partition) {
        return Err(ImportError::InvalidTrustDomain);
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
        peer_name: local.peer_name.clone().into(),
        partition: local.partition.clone(),
        root_pems: payload.root_pe_ms.into_iter().map(newline_terminated).collect(),
        exported_partition: payload.exported_partition.into(),
        ..TrustBundle::default()
    })
}

/// Returns the addresses at which the peer can be dialed.
///
/// # Errors
/// Fails if the list is empty or contains an empty address. Storing such a list would turn the
/// local cluster from the dialer into an acceptor.
pub fn convert_server_addresses(payload: &PeeringServerAddresses) -> Result<Vec<Str>, ImportError> {
    if payload.addresses.is_empty() || payload.addresses.iter().any(String::is_empty) {
        return Err(ImportError::NoAddresses);
    }
    Ok(payload.addresses.iter().map(|address| address.as_str().into()).collect())
}

#[cfg(test)]
mod tests;
