//! Leader task that suspends a peering at its end date, and warns of it in both clusters.

use std::{collections::BTreeSet, time::Duration};

use model::{
    Str,
    peering::{PeeringTerms, PeriodStatus},
    tenancy::ALL_PARTITIONS,
};
use raft::rt;
use state::{Command, Reader, TableId, peer_groups, query::PeeringTermsList};

use super::PeeringManager;
use crate::{replica::Replica, tasks::Term};

/// Maximum time between two checks, because the wall clock can jump, and the peers' announcements
/// are polled.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3_600);
const WATCHED_TABLES: [TableId; 1] = [TableId::PeeringTerms];

pub(super) async fn enforce(peerings: &PeeringManager, term: &Term) {
    let mut changes = peerings.replica.consensus().watch_tables(&WATCHED_TABLES);
    let mut warned = BTreeSet::new();
    let mut repeat_at = rt::now() + WARNING_INTERVAL;
    loop {
        let delay = suspend_overdue(&peerings.replica).await;
        if rt::now() >= repeat_at {
            warned.clear();
            repeat_at = rt::now() + WARNING_INTERVAL;
        }
        warn(peerings, &mut warned);
        let waiting = term.next_change(&mut changes, false);
        if matches!(rt::timeout_at(rt::now() + delay, waiting).await, Ok(false)) {
            return;
        }
    }
}

/// Returns the time until the next check.
async fn suspend_overdue(replica: &Replica) -> Duration {
    let mut delay = CHECK_INTERVAL;
    let all = replica.store().query(&PeeringTermsList { partition: ALL_PARTITIONS.into() });
    for terms in all {
        let Some(end) = terms.ends_at.filter(|_| !terms.suspended) else { continue };
        let now = replica.cluster_time().settled_by(replica.consensus().log_time());
        if let Ok(left @ 1..) = u64::try_from(end.0.saturating_sub(now.0)) {
            delay = delay.min(Duration::from_nanos(left));
            continue;
        }
        // The compare-and-set lets a concurrent change of the date win.
        let suspended = PeeringTerms { suspended: true, ..PeeringTerms::clone(&terms) };
        let command = Command::PeeringTermsPut { terms: suspended, cas: Some(terms.modify_index) };
        let name = &terms.name;
        match Box::pin(replica.command(command)).await {
            Ok(reply) if reply.is_success() => failures::notice!(
                warn,
                partition = %terms.partition,
                "peer {name} is suspended, because its terms ended at {end}"
            ),
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%error, "failed to suspend peer {name} at its end date; retrying");
                delay = delay.min(RETRY_INTERVAL);
            }
        }
    }
    delay
}

/// Logs the warnings that are not in `warned`. Its entries omit the date, so that a peer cannot
/// flood the log by changing it.
fn warn(peerings: &PeeringManager, warned: &mut BTreeSet<(Str, &'static str)>) {
    let store = peerings.replica.store();
    let now = peerings.replica.now();
    let reader = Reader::new(&store);
    for row in store.all_peerings().iter().filter(|row| row.peering.state.is_live()) {
        let model::Peering { id, partition, name, .. } = &row.peering;
        if let Some(terms) = peer_groups::group_terms(&reader, partition, name)
            && let PeriodStatus::EndsSoon(end) = terms.period().status(now)
            && warned.insert((format!("{partition}/{}", terms.name).into(), "group's end"))
        {
            let group = &terms.name;
            failures::notice!(
                warn,
                %partition,
                "the peerings of {group} end at {end}; to extend them, run `consul peering terms \
                 set -name {group} -ends DATE -partition {partition}`"
            );
        }
        let own = peer_groups::own_terms(&reader, partition, name);
        let own = own.map(|terms| terms.period().status(now));
        if let Some(PeriodStatus::EndsSoon(end)) = own
            && warned.insert((id.clone(), "own end"))
        {
            failures::notice!(
                warn,
                %partition,
                "the peering with {name} ends at {end}; to extend it, run `consul peering terms \
                 set -name {name} -ends DATE -partition {partition}`"
            );
        }
        let link = peerings.streams.record(id).and_then(|record| record.link);
        let announced = link.map(|link| link.peer_period).unwrap_or_default();
        let subject = if announced.suspended { "peer's suspension" } else { "peer's end" };
        if let Some(notice) = announced.notice(now)
            && warned.insert((id.clone(), subject))
        {
            failures::notice!(
                warn,
                %partition,
                "peer {name} reports that the peering {notice}; only its operators can change that"
            );
        }
    }
}
