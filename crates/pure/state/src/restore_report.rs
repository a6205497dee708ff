//! Describes a restore before it happens: the snapshot's origin, and the peers that it affects.
//!
//! The restore is applied to a copy of the running store, so the report cannot disagree with it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    Node, Tenancy, Timestamp, intention::iter_intentions, peering::StoredPeering, sanitize_name,
    tenancy::DEFAULT,
};
use serde_json::json;

use crate::{
    ApplyError, Key, Reader, Store,
    apply::{
        peering_history::{self, Event},
        peering_tombstones,
        restore::{preview, server_nodes},
    },
    keys::peering_key,
    query::IntentionList,
};

/// Start of the line that [`summary`] returns.
pub const SUMMARY_PREFIX: &str = "Snapshot of ";

fn servers(store: &Store) -> Vec<Arc<Node>> {
    let names = server_nodes(store);
    names.iter().filter_map(|name| Some(store.agent_node(DEFAULT, name)?.node)).collect()
}

/// Returns the datacenter of the store's servers.
pub fn datacenter(store: &Store) -> Option<String> {
    servers(store).iter().map(|node| node.datacenter.to_string()).find(|name| !name.is_empty())
}

/// Compares the trust domains, which outlast servers. Without a CA, looks for a common server.
fn is_same_cluster(archive: &Store, running: &Store) -> bool {
    if let Some((saved, current)) = archive.ca_state().zip(running.ca_state()) {
        return saved.cluster_id == current.cluster_id;
    }
    let current = servers(running);
    servers(archive).iter().any(|saved| current.iter().any(|node| node.id == saved.id))
}

/// Returns one line with the snapshot's cluster, datacenter and date.
pub fn summary(archive: &Store, saved_at: Option<Timestamp>, running: &Store) -> String {
    let cluster = if is_same_cluster(archive, running) { "this" } else { "another" };
    let datacenter = sanitize_name(datacenter(archive).as_deref().unwrap_or("unknown"));
    let date = saved_at.map_or_else(|| "an unknown time".to_owned(), |at| at.to_string());
    format!("{SUMMARY_PREFIX}{cluster} cluster, datacenter {datacenter}, saved at {date}")
}

/// Returns a warning if the snapshot has peerings whose later history `running` cannot know.
pub fn unknown_history_warning(archive: &Store, running: &Store) -> Option<String> {
    let has_peers = archive.peerings.rows.values().any(|row| row.value.peering.state.is_live());
    (has_peers && !is_same_cluster(archive, running)).then(|| {
        "the snapshot is of another cluster, whose later changes to peers are unknown here; repeat \
         its deletions and suspensions, and replace unused peering tokens"
            .to_owned()
    })
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Lost,
    Undeleted,
    Added,
    Secret,
    TokenValid,
    TokenLost,
    Suspended,
    Terms,
    Grouped,
    Ungrouped,
    Exports,
    Intentions,
}

impl Change {
    const fn describe(self) -> &'static str {
        match self {
            Self::Lost => "peers that lose access until you restore a snapshot with their peering",
            Self::Undeleted => "deleted peerings that return (end them with consul peering delete)",
            Self::Added => "peerings that the snapshot adds",
            Self::Secret => {
                "peers whose stream secret reverts to the snapshot's (peer again if they have a \
                 later one)"
            }
            Self::TokenValid => {
                "peers whose token from the snapshot becomes valid (replace it with consul peering \
                 generate-token)"
            }
            Self::TokenLost => "peers whose unused token stops working",
            Self::Suspended => "peers that the snapshot suspends",
            Self::Terms => "peers that get the snapshot's terms",
            Self::Grouped => "peers that join the snapshot's group",
            Self::Ungrouped => {
                "peers that leave or stay out of their group, without its terms and denials (add \
                 them with consul peering terms set -group)"
            }
            Self::Exports => "peers whose exports change",
            Self::Intentions => "peers whose intentions change",
        }
    }
}

/// Returns one line for each kind of change that restoring `archive` makes to the access of peers,
/// with their names.
///
/// # Errors
/// Fails if the restore would be rejected.
pub fn peer_changes(archive: Store, running: &Store) -> Result<Vec<String>, ApplyError> {
    let saved_groups = archive.peer_groups.clone();
    let restored = preview(archive, running)?;
    let old_grants = grants(running);
    let new_grants = grants(&restored);
    let keys: BTreeSet<&Key> =
        running.peerings.rows.keys().chain(restored.peerings.rows.keys()).collect();
    let mut names: BTreeMap<Change, Vec<String>> = BTreeMap::new();
    for key in keys {
        let live = |it: &Store| it.peerings.get(key).filter(|row| is_live(row)).cloned();
        let before = live(running);
        let after = live(&restored);
        let Some(row) = after.as_deref().or(before.as_deref()) else { continue };
        let id: &str = &row.peering.id;
        let mut changes = Vec::new();
        if after.is_some() && before.as_ref().is_some_and(|it| it.peering.id == row.peering.id) {
            changes.extend([Change::Exports, Change::Intentions].into_iter().filter(|change| {
                let entry = (key.clone(), *change);
                old_grants.get(&entry) != new_grants.get(&entry)
            }));
        } else {
            let was_deleted = peering_history::index_of(running, id, Event::Deleted).is_some()
                || peering_tombstones::get(running, id).is_some();
            let arrival = if was_deleted { Change::Undeleted } else { Change::Added };
            changes.extend(before.is_some().then_some(Change::Lost));
            changes.extend(after.is_some().then_some(arrival));
        }
        if after.is_some() {
            changes.extend(secret_changes(running, &restored, id));
            changes.extend(terms_change(running, &restored, row));
            let current = running.peer_groups.get(key);
            changes.extend(match restored.peer_groups.get(key) {
                None => saved_groups.get(key).or(current).map(|_| Change::Ungrouped),
                group => (group != current).then_some(Change::Grouped),
            });
        }
        let name = match &*row.peering.partition {
            DEFAULT => row.peering.name.to_string(),
            partition => format!("{partition}/{}", row.peering.name),
        };
        for change in changes {
            names.entry(change).or_default().push(name.escape_default().to_string());
        }
    }
    Ok(names.iter().map(|(it, names)| format!("{}: {}", it.describe(), names.join(", "))).collect())
}

const fn is_live(row: &StoredPeering) -> bool {
    row.peering.state.is_live()
}

fn secret_changes(running: &Store, restored: &Store, id: &str) -> Vec<Change> {
    let before = running.peering_secrets(id).unwrap_or_default();
    let after = restored.peering_secrets(id).unwrap_or_default();
    let mut changes = Vec::new();
    let latest = if before.pending.is_some() { &before.pending } else { &before.active };
    let is_known = running.peering_secrets(id).is_some();
    let is_kept = *latest == after.active || (latest.is_some() && *latest == after.pending);
    if is_known && !is_kept {
        changes.push(Change::Secret);
    }
    if before.establishment != after.establishment {
        let is_valid = after.establishment.is_some()
            && after.token_expired_at(Timestamp::from_millis(running.now)).is_none();
        changes.extend(is_valid.then_some(Change::TokenValid));
        changes.extend(before.establishment.is_some().then_some(Change::TokenLost));
    }
    changes
}

/// Running terms are always kept, so only a peer or a group without any can get others.
fn terms_change(running: &Store, restored: &Store, row: &StoredPeering) -> Option<Change> {
    let read =
        |it: &Store| Reader::new(it).peering_terms(&row.peering.partition, &row.peering.name);
    let after = read(restored)?;
    let before = read(running).unwrap_or_default();
    let change =
        if after.suspended && !before.suspended { Change::Suspended } else { Change::Terms };
    (after.describe() != before.describe()).then_some(change)
}

/// Returns the exports and the intentions of each peer, as texts for comparison.
fn grants(store: &Store) -> BTreeMap<(Key, Change), BTreeSet<String>> {
    let mut grants: BTreeMap<(Key, Change), BTreeSet<String>> = BTreeMap::new();
    let reader = Reader::new(store);
    let partitions: BTreeSet<&str> =
        store.peerings.rows.values().map(|row| &*row.value.peering.partition).collect();
    for partition in partitions {
        let mut add = |peer: &str, change: Change, text: String| {
            grants.entry((peering_key(partition, peer), change)).or_default().insert(text);
        };
        for (service, peers) in reader.exports(partition).peers_by_pattern() {
            for peer in peers {
                add(peer.as_str(), Change::Exports, service.to_string());
            }
        }
        let tenancy = Tenancy::all_namespaces(partition);
        let entries = store.query(&IntentionList { tenancy, keep_groups: false });
        let intentions = iter_intentions(entries.iter().map(|entry| &**entry));
        for intention in intentions.filter(|it| !it.source.peer.is_local()) {
            let entry = intention.entry;
            let text = json!([entry.tenancy, entry.name, entry.jwt, intention.source]).to_string();
            add(intention.source.peer.as_str(), Change::Intentions, text);
        }
    }
    grants
}
