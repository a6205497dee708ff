//! Leader task that commits the disconnected peers and the outdated services of connected ones, for
//! lookups that fail over.

use std::{collections::BTreeSet, time::Duration};

use model::{PeeringState, Str};
use peering::LinkStatus;
use raft::rt;
use state::{Command, Store, TableId, peering_outages, query::LeaderView};

use super::PeeringManager;
use crate::{replica::Replica, tasks::Term};

/// Interval between two checks. It also limits the writes that a flapping stream can cause.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time that peers have to connect to a new leader before they count as disconnected.
const RECONNECT_GRACE: Duration = Duration::from_secs(10);
/// Number of outdated services from which their whole peer counts as disconnected. A heartbeat
/// names no more oversized services than this, so there may be others.
const MAX_OUTDATED_SERVICES: usize = 16;
/// Number of outages from which no further service is recorded singly. It bounds the log entry.
const MAX_OUTAGES: usize = 256;
/// Tables that [`peering_outages::affect_lookups`] reads.
const WATCHED_TABLES: [TableId; 3] = [TableId::Peerings, TableId::Config, TableId::PreparedQueries];

pub(super) async fn record_outages(peerings: &PeeringManager, term: &Term) {
    let replica = &peerings.replica;
    let grace_ends_at = rt::now() + RECONNECT_GRACE;
    // The streams are polled, because a silent peer becomes `FAILING` without an event.
    while wait_until_needed(replica, term).await && term.sleep(CHECK_INTERVAL).await {
        let is_in_grace = rt::now() < grace_ends_at;
        let command = next_command(&replica.store(), peerings, is_in_grace);
        if let Some(command) = command
            && let Err(error) = Box::pin(replica.command(command)).await
        {
            tracing::debug!(%error, "failed to record the disconnected peers; retrying");
        }
    }
}

/// Waits until there are outages to detect or to remove. Returns `false` if the term ends first.
async fn wait_until_needed(replica: &Replica, term: &Term) -> bool {
    let is_needed = || {
        let store = replica.store();
        peering_outages::affect_lookups(&store) || !peering_outages::recorded(&store).is_empty()
    };
    if is_needed() {
        return true;
    }
    let mut changes = replica.consensus().watch_tables(&WATCHED_TABLES);
    is_needed() || term.next_change(&mut changes, false).await
}

/// Returns the command that updates the recorded outages, if they have changed and every server can
/// apply it. During a new leader's grace period, outages can end but none begins.
fn next_command(store: &Store, peerings: &PeeringManager, is_in_grace: bool) -> Option<Command> {
    let recorded = peering_outages::recorded(store);
    let mut ids = disconnected(store, peerings, &recorded);
    ids.retain(|id| !is_in_grace || recorded.contains(id));
    let command = (ids != recorded).then_some(Command::PeeringOutages { ids })?;
    (command.since() <= store.apply_version()).then_some(command)
}

fn disconnected(
    store: &Store,
    peerings: &PeeringManager,
    recorded: &BTreeSet<Str>,
) -> BTreeSet<Str> {
    if !peering_outages::affect_lookups(store) {
        return BTreeSet::new();
    }
    let overlay = peerings.overlay();
    let mut ids = BTreeSet::new();
    for row in &store.all_peerings() {
        let id = &row.peering.id;
        let link = peerings.streams.record(id).and_then(|record| record.link);
        let is_active = overlay.with_live_state(row).peering.state == PeeringState::Active;
        if let Some(link) =
            link.filter(|it| is_active && has_current_health(it, recorded.contains(id)))
        {
            add_outdated_services(&mut ids, id, &link);
        } else if state::peering::has_ever_connected(store, &row.peering) {
            ids.insert(id.clone());
        }
    }
    ids
}

fn add_outdated_services(ids: &mut BTreeSet<Str>, peering_id: &Str, link: &LinkStatus) {
    let outdated: Vec<_> = link.outdated_services().take(MAX_OUTDATED_SERVICES).collect();
    if outdated.len() < MAX_OUTDATED_SERVICES && ids.len() < MAX_OUTAGES {
        ids.extend(outdated.iter().map(|name| peering_outages::service_id(peering_id, name)));
    } else if !outdated.is_empty() {
        ids.insert(peering_id.clone());
    }
}

/// Returns `true` if the health imported through an active stream is current. Being active is not
/// enough: at the stream's first frame, the store still has the rows from before an outage.
fn has_current_health(link: &LinkStatus, had_outage: bool) -> bool {
    // A service that can never arrive in full must not prolong the outage of all the others.
    let is_incomplete = link.over_quota.is_some()
        || link.last_rejection.is_some()
        || !link.too_large_at_peer.is_empty();
    let has_caught_up =
        link.received_all || link.verified.is_some() || (is_incomplete && !link.importing);
    !link.peer_cannot_write && (!had_outage || has_caught_up)
}

#[test]
fn an_outage_lasts_until_the_stream_has_caught_up() {
    let connected = LinkStatus::default();
    assert!(has_current_health(&connected, false) && !has_current_health(&connected, true));
    let complete = LinkStatus { received_all: true, ..LinkStatus::default() };
    assert!(has_current_health(&complete, true));
    assert!(!has_current_health(&LinkStatus { peer_cannot_write: true, ..complete }, false));
    let partial = LinkStatus { too_large_at_peer: [("db".into(), 1)].into(), ..connected };
    assert!(has_current_health(&partial, true));
    assert!(!has_current_health(&LinkStatus { importing: true, ..partial }, true));
}

#[test]
fn few_oversized_services_are_recorded_without_their_peer() {
    for (count, expected) in [(0, None), (1, Some("id/default/db0")), (16, Some("id"))] {
        let too_large_at_peer = (0..count).map(|it| (format!("DB{it}").into(), 1)).collect();
        let link = LinkStatus { too_large_at_peer, ..LinkStatus::default() };
        let mut ids = BTreeSet::new();
        add_outdated_services(&mut ids, &"id".into(), &link);
        assert_eq!(ids, expected.map(Str::from).into_iter().collect::<BTreeSet<_>>());
    }
}
