//! Warnings about the access that comes with a peer's name. Exports, intentions and terms refer
//! to the name, so they apply to whichever cluster has it next. Only what the caller may read is
//! listed.

use model::{
    FullName, PeerName, PeeringState, Str, Tenancy,
    config_entry::{EntryKind, ExportedService, ExportedServices, SamenessGroup},
    intention::iter_intentions,
    peering::StoredPeering,
    tenancy::ALL_NAMESPACES,
};
use server::{ReadOptions, RpcQuery};
use state::query;

use crate::call::Call;

/// Length after which further names are only counted, because the warning travels in a header.
const MAX_LIST_BYTES: usize = 400;

/// The selection of a peer's exports and intentions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Grants {
    All,
    /// Omits those of its peer group, which a deleted peer leaves and the other members need.
    OfName,
}

pub(super) async fn before_peering(call: &Call, partition: &Str, name: &PeerName) -> Vec<String> {
    let query = query::PeeringGet { partition: partition.clone(), name: name.clone() };
    let current = read(call, &query).await.filter(|row| row.peering.state.is_live());
    // Use the name as an existing peering spells it, because the peering keeps that spelling and
    // exports must match it.
    let name = current.as_ref().map_or(name, |row| &row.peering.name);
    let mut warnings = Vec::new();
    // An acceptor that has terms has a live status even before its peer connects.
    let has_peer = |row: &StoredPeering| {
        row.is_dialer() || (row.live.is_some() && row.peering.state != PeeringState::Pending)
    };
    if let Some(row) = current.as_ref().filter(|row| has_peer(row)) {
        let datacenter: String = row.peering.remote.datacenter.escape_default().take(64).collect();
        let other = if row.is_dialer() { "generated" } else { "uses" };
        warnings.push(format!(
            "the cluster that {other} this token replaces the existing peer {name} (datacenter \"{datacenter}\", {})",
            row.peering.state
        ));
    }
    let grants = grants(call, partition, name, Grants::All).await;
    warnings.extend(grants.map(|grants| format!("these already apply to peer {name}: {grants}")));
    warnings
}

pub(super) async fn before_deletion(call: &Call, partition: &Str, name: &PeerName) -> Vec<String> {
    let remaining = grants(call, partition, name, Grants::OfName).await.map(|grants| {
        format!("unless you remove them, these apply to the next peer named {name}: {grants}")
    });
    let shared = shares_ca(call, partition, name).await.then(|| {
        format!(
            "{name} has the CA of this cluster or of another peer, and its services can now pass for that cluster's; block its network access, or peer again without exports"
        )
    });
    remaining.into_iter().chain(shared).collect()
}

/// Returns `true` if a cluster in another datacenter has one of the peer's roots.
async fn shares_ca(call: &Call, partition: &Str, name: &str) -> bool {
    let rows = read(call, &query::PeeringList { partition: partition.clone() }).await;
    let local = read(call, &query::CaRootsGet).await;
    let peers = || rows.iter().map(|row| &row.peering);
    let Some(peer) = peers().find(|peer| peer.name.matches(name)) else {
        return false;
    };
    let others = peers().filter(|other| other.remote.datacenter != peer.remote.datacenter);
    let local = local.iter().flat_map(|ca| &ca.roots).map(|root| &root.root_cert);
    let mut roots = others.flat_map(|other| &other.peer_ca_pems).chain(local);
    roots.any(|root| peer.peer_ca_pems.iter().any(|own| own.trim() == root.trim()))
}

async fn grants(call: &Call, partition: &Str, peer: &PeerName, wanted: Grants) -> Option<String> {
    let query = query::ExportedToPeer { partition: partition.clone(), peer: peer.clone() };
    let mut exports = read(call, &query).await;
    let query = query::PeerGroupGet { partition: partition.clone(), name: peer.clone() };
    let group = read(call, &query).await.and_then(|status| status.group);
    let left_group = group.as_ref().filter(|_| wanted == Grants::OfName);
    // Expanding groups takes time for each member, so skip it unless a group's intentions count.
    let keep_groups = group.is_none() || left_group.is_some();
    let query = query::IntentionList { tenancy: Tenancy::all_namespaces(partition), keep_groups };
    let mut entries = read(call, &query).await;
    let has_sameness_group = iter_intentions(entries.iter().map(|entry| &**entry))
        .any(|intention| !intention.source.sameness_group.is_empty());
    if group.is_none() && has_sameness_group {
        entries = read(call, &query::IntentionList { keep_groups: false, ..query }).await;
    }
    let mut exports_label = "exports".to_owned();
    let mut sameness_groups = Vec::new();
    if let Some(group) = left_group {
        sameness_groups = sameness_groups_of(call, partition, peer).await;
        match exports_by_name(call, partition, peer, &sameness_groups).await {
            Some(own) => {
                exports.retain(|row| own.iter().any(|it| covers(it, &row.namespace, &row.service)))
            }
            None => exports_label += &format!(" (except those of group:{group})"),
        }
    }
    let query = query::PeeringTermsGet { partition: partition.clone(), name: peer.clone() };
    let terms = read(call, &query).await;
    let name =
        |namespace: &str, name: &str| FullName::in_namespace(namespace, name).short().to_string();
    let exports = exports.iter().map(|export| name(&export.namespace, &export.service));
    let intentions = iter_intentions(entries.iter().map(|entry| &**entry))
        .filter(|intention| {
            let source = &intention.source;
            source.peer.matches(peer) || sameness_groups.contains(&source.sameness_group)
        })
        .map(|intention| {
            let source = name(&intention.source.namespace, &intention.source.name);
            let destination = name(intention.entry.tenancy.namespace(), &intention.entry.name);
            format!("{source} => {destination}")
        });
    let withheld = terms
        .as_ref()
        .filter(|terms| terms.suspended)
        .map(|_| "on resume, also the exports in the exported-services entry".to_owned());
    let terms = terms.map(|terms| terms.describe()).unwrap_or_default();
    let terms = terms.iter().map(|(label, value)| format!("({label}: {value})"));
    let lists =
        [list(&exports_label, exports), list("intentions", intentions), list("terms", terms)];
    lists.into_iter().flatten().chain(withheld).reduce(|first, second| format!("{first}; {second}"))
}

/// Returns the names of the sameness groups that have `peer` as a member.
async fn sameness_groups_of(call: &Call, partition: &Str, peer: &PeerName) -> Vec<Str> {
    let tenancy = Tenancy::of_partition(partition);
    let query = query::ConfigEntryList { tenancy, kind: SamenessGroup::KIND.into() };
    let entries = read(call, &query).await;
    let groups = entries.iter().filter_map(|entry| SamenessGroup::of(entry));
    let groups = groups.filter(|group| group.members.iter().any(|it| it.peer.matches(peer)));
    groups.map(|group| group.name.clone()).collect()
}

/// Returns the exports that name `peer` or one of its `sameness_groups`, or `None` if the entry
/// cannot be read.
async fn exports_by_name(
    call: &Call,
    partition: &Str,
    peer: &PeerName,
    sameness_groups: &[Str],
) -> Option<Vec<ExportedService>> {
    let query = query::ConfigEntryGet {
        tenancy: Tenancy::of_partition(partition),
        kind: ExportedServices::KIND.into(),
        name: partition.clone(),
    };
    let entry = read(call, &query).await?;
    let names_peer = |export: &&ExportedService| {
        let mut consumers = export.consumers.iter();
        consumers.any(|it| it.peer.matches(peer) || sameness_groups.contains(&it.sameness_group))
    };
    Some(ExportedServices::of(&entry)?.services.iter().filter(names_peer).cloned().collect())
}

fn covers(export: &ExportedService, namespace: &str, service: &str) -> bool {
    (&*export.namespace == ALL_NAMESPACES || export.namespace.eq_ignore_ascii_case(namespace))
        && (export.name.is_wildcard() || export.name.matches(service))
}

fn list(kind: &str, names: impl Iterator<Item = String>) -> Option<String> {
    let mut listed = Vec::new();
    let mut bytes = 0;
    let mut omitted = 0;
    for name in names.map(|name| name.escape_default().to_string()) {
        bytes += name.len() + ", ".len();
        if bytes <= MAX_LIST_BYTES { listed.push(name) } else { omitted += 1 }
    }
    listed.extend((omitted > 0).then(|| format!("{omitted} more")));
    (!listed.is_empty()).then(|| format!("{kind} {}", listed.join(", ")))
}

/// Runs a stale read, and returns an empty result on failure, because a warning must not fail or
/// delay the request.
async fn read<Q: RpcQuery<Output: Default>>(call: &Call, query: &Q) -> Q::Output {
    let response = call.cluster().query(&call.caller, query, ReadOptions::STALE).await;
    response.map(|response| response.result.into_value()).unwrap_or_default()
}
