//! Warnings for a write that refers to a missing object, that deletes one in use, or that concerns
//! the exports to a partition's name.
//!
//! A failed check yields no warning, because the write has already succeeded.

use std::{collections::BTreeMap, time::Duration};

use model::{
    ConfigEntry, NodeService, ServiceExport, Str, Tenancy, Timestamp,
    catalog::Upstream,
    config_entry::{EntryTenancy, ServiceIntentions},
    intention::IntentionChange,
};
use state::Command;
use state::references::{
    CheckConfiguration, CheckReferences, MissingKind, PartitionExport, PartitionExportList,
    Reference, StoredCertificate,
};
use tokio::time::timeout;

use crate::{call::Call, response::reply::Reply};

/// Maximum number of warnings, since they are sent in response headers.
const MAX_WARNINGS: usize = 10;
/// Maximum number of references that one write checks. `consul doctor` checks all.
const MAX_REFERENCES: usize = 5_000;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The kinds that other entries refer to, and whose deletion may be accepted nevertheless.
const REFERENCED_KINDS: [&str; 5] = [
    "api-gateway",
    "file-system-certificate",
    "inline-certificate",
    "jwt-provider",
    "sameness-group",
];

/// Returns a warning for each of the `references` whose object is missing.
pub(crate) async fn missing(call: &Call, mut references: Vec<Reference>) -> Vec<String> {
    if references.is_empty() {
        return Vec::new();
    }
    references.truncate(MAX_REFERENCES);
    let query = CheckReferences { references };
    let Ok(Ok(read)) = timeout(TIMEOUT, call.read_non_blocking(&query)).await else {
        return Vec::new();
    };
    read.into_parts().0.into_iter().take(MAX_WARNINGS).map(|it| it.problem).collect()
}

/// Adds the warnings of [`missing`] to `reply`.
pub(crate) async fn warn(call: &Call, references: Vec<Reference>, reply: Reply) -> Reply {
    missing(call, references).await.iter().fold(reply, |reply, text| reply.with_warning(text))
}

/// Lists the references that a change to one intention writes, as those of an entry with only it.
pub(crate) fn of_intention(change: &IntentionChange) -> Vec<Reference> {
    let (IntentionChange::Create { destination, source }
    | IntentionChange::Update { destination, source, .. }
    | IntentionChange::Put { destination, source, .. }) = change
    else {
        return Vec::new();
    };
    Reference::of_entry(&ConfigEntry::ServiceIntentions(ServiceIntentions {
        name: destination.name.clone().into(),
        sources: vec![source.clone()],
        jwt: None,
        meta: BTreeMap::new(),
        tenancy: EntryTenancy::from_tenancy(&destination.tenancy),
        create_index: 0,
        modify_index: 0,
    }))
}

/// Lists the references of the config entry or the v2 export that `command` writes.
pub(crate) fn of_command(command: &Command) -> Vec<Reference> {
    match command {
        Command::ConfigPut { entry, .. } => Reference::of_entry(entry),
        Command::ServiceExportPut { export, .. } => {
            let entry = ServiceExport::to_config_entry(&export.partition, [export]);
            Reference::of_entry(&ConfigEntry::ExportedServices(entry))
        }
        _ => Vec::new(),
    }
}

/// Lists the references of the upstreams of an instance that is written to the catalog.
pub(crate) fn of_instance(instance: &NodeService) -> Vec<Reference> {
    let NodeService { partition, namespace, proxy, peer_name, .. } = instance;
    if !peer_name.is_local() {
        return Vec::new();
    }
    let home = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
    of_upstreams(&home, &proxy.upstreams)
}

/// Lists the peers, tenancies and prepared queries that upstreams name. Their services are omitted,
/// because services start in any order.
pub(crate) fn of_upstreams(home: &Tenancy, upstreams: &[Upstream]) -> Vec<Reference> {
    let container = |reference| match reference {
        Reference::Service { scope, .. } if !scope.is_local() => {
            Some(Reference::Peer { scope, is_exact: false })
        }
        Reference::Service { scope, service, .. } => {
            let tenancy = Tenancy { partition: scope.partition, namespace: service.namespace };
            (tenancy != *home).then_some(Reference::Tenancy(tenancy))
        }
        other => Some(other),
    };
    Reference::of_upstreams(home, upstreams).into_iter().filter_map(container).collect()
}

/// Returns a warning for each entry that refers to a missing entry, after a deletion of `kind`.
pub(super) async fn after_deletion(call: &Call, partition: &Str, kind: &str) -> Vec<String> {
    if !REFERENCED_KINDS.contains(&kind) {
        return Vec::new();
    }
    let query = CheckConfiguration { partition: Some(partition.clone()) };
    let Ok(Ok(read)) = timeout(TIMEOUT, call.read_non_blocking(&query)).await else {
        return Vec::new();
    };
    let entries =
        read.into_parts().0.missing.into_iter().filter(|it| it.kind == MissingKind::Entry);
    let warnings = entries.map(|it| format!("{}: {}", it.referrers.join(", "), it.problem));
    warnings.take(MAX_WARNINGS).collect()
}

/// Returns the partition's exports whose consumer is newer than they are. A write of `kind` ends
/// the finding about them, so call this before it, and pass the result to [`still_consuming`].
pub(super) async fn newer_consumers(
    call: &Call,
    partition: &Str,
    kind: &str,
) -> Vec<PartitionExport> {
    if !matches!(kind, "exported-services" | "sameness-group") {
        return Vec::new();
    }
    let mut exports = read_exports(call, PartitionExportList::ByExporter(partition.clone())).await;
    exports.retain(|export| export.is_consumer_newer);
    exports
}

/// Returns a warning for each of the `earlier` exports that the write has not withdrawn.
pub(super) async fn still_consuming(
    call: &Call,
    partition: &Str,
    mut earlier: Vec<PartitionExport>,
) -> Vec<String> {
    if earlier.is_empty() {
        return Vec::new();
    }
    let current = read_exports(call, PartitionExportList::ByExporter(partition.clone())).await;
    earlier.retain(|export| current.iter().any(|it| it.consumer == export.consumer));
    earlier.iter().filter_map(PartitionExport::warning).take(MAX_WARNINGS).collect()
}

/// Lists the partitions that export to the name `consumer`, or returns `None` if none does.
pub(crate) async fn exporters_to(call: &Call, consumer: &Str) -> Option<String> {
    let exports = read_exports(call, PartitionExportList::ByConsumer(consumer.clone())).await;
    let mut names: Vec<String> =
        exports.iter().take(MAX_WARNINGS).map(|it| format!("{:?}", it.exporter)).collect();
    let omitted = exports.len() - names.len();
    names.extend((omitted > 0).then(|| format!("{omitted} more")));
    (!names.is_empty()).then(|| names.join(", "))
}

async fn read_exports(call: &Call, query: PartitionExportList) -> Vec<PartitionExport> {
    let Ok(Ok(read)) = Box::pin(timeout(TIMEOUT, call.read_non_blocking(&query))).await else {
        return Vec::new();
    };
    read.into_parts().0
}

/// Returns a warning if `entry` holds a certificate that is invalid or about to expire.
pub(super) fn dates(entry: &ConfigEntry, now: Timestamp) -> Vec<String> {
    let ConfigEntry::InlineCertificate(entry) = entry else { return Vec::new() };
    let chain = StoredCertificate::of_inline(entry, None);
    let findings = chain.iter().filter_map(|it| troubleshoot::certificates::finding(it, now));
    findings.map(|finding| finding.summary).collect()
}
