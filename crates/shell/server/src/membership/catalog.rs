//! Leader task that keeps the catalog in agreement with the gossip pool. It is the only source of
//! the `serfHealth` checks of other nodes.
//!
//! A node that gossip does not know is not removed at once, because gossip forgets everything when
//! the whole cluster restarts. After [`ABSENCE_GRACE`] its check fails, and the store then awaits
//! its agent for `reconnect_timeout`.

mod plan;
mod selection;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use failures::Failure;
use futures_util::{StreamExt, stream};
use model::{NodeName, Str, catalog::Registration, member::Members};
use raft::rt::{self, Instant};
use state::{AgentNode, Command, TableId};
use throttle::KeyedLogThrottle;

use crate::{
    membership::{
        autopilot::{Autopilot, RosterEntry},
        self_registration::SelfRegistration,
    },
    replica::Replica,
};
use plan::{Change, Plan, View, failure, plan};
use selection::{Selection, Selector};

/// Interval between comparisons of all names. The others visit only what has changed.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum pause between comparisons, so that each handles many changes.
const MIN_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// Time in which a running agent finds restarted servers. It exceeds the default `retry_interval`.
const ABSENCE_GRACE: Duration = Duration::from_secs(40);
/// Maximum number of nodes that are written at once, so that their commits share disk syncs.
const MAX_CONCURRENT_CHANGES: usize = 32;
/// Maximum number of nodes in one [`Command::NodesAwait`].
const AWAIT_BATCH_SIZE: usize = 256;
/// Maximum number of names that are compared on the runtime's own threads.
const MAX_INLINE_NAMES: usize = 64;

const WATCHED_TABLES: &[TableId] = &[TableId::Nodes, TableId::AwaitedNodes, TableId::Partitions];

/// The state of the task for one term.
struct Reconciler<'a> {
    replica: &'a Replica,
    self_registration: &'a SelfRegistration,
    /// See [`View::known`].
    known: Arc<BTreeSet<NodeName>>,
    selector: Selector,
    next_full_comparison: Instant,
    /// The last description of each server's node that was written in this term.
    written: BTreeMap<Str, Registration>,
    /// Time at which each absent node was first missed, by partition and name.
    absent_since: BTreeMap<(Str, NodeName), Instant>,
    /// The members that the last comparison could not register.
    conflicts: BTreeSet<Str>,
    log: KeyedLogThrottle,
}

/// Reconciles the catalog until it is cancelled.
pub(crate) async fn reconcile_members(
    replica: &Replica,
    self_registration: &SelfRegistration,
    autopilot: &Autopilot,
) {
    let (mut members, mut roster) = (replica.options().links.gossip.members(), autopilot.roster());
    let mut reconciler = Reconciler {
        replica,
        self_registration,
        known: Arc::default(),
        selector: Selector::default(),
        next_full_comparison: rt::now(),
        written: BTreeMap::new(),
        absent_since: BTreeMap::new(),
        conflicts: BTreeSet::new(),
        log: KeyedLogThrottle::default(),
    };
    loop {
        let servers = roster.wait_for(Option::is_some).await.map(|servers| servers.clone());
        let Ok(Some(servers)) = servers else { return };
        let current = Members::clone(&members.borrow_and_update());
        // Without other members no write can need a correction, so writes do not wake this task.
        let mut rows =
            (current.len() > 1).then(|| replica.consensus().watch_tables(WATCHED_TABLES));
        let next = reconciler.reconcile(&current, &servers).await;
        rt::sleep(MIN_PAUSE).await;
        tokio::select! {
            biased;
            Ok(()) = members.changed() => {}
            Ok(()) = roster.changed() => {}
            Some(()) = async { rows.as_mut()?.next().await } => {}
            () = rt::sleep_until(next) => {}
        }
    }
}

impl Reconciler<'_> {
    /// Makes one comparison, and returns the time at which the next is due.
    async fn reconcile(&mut self, members: &Members, servers: &[RosterEntry]) -> Instant {
        let described =
            servers.iter().filter_map(|it| Some((&it.name, &it.registration.as_ref()?.0)));
        let changed =
            described.clone().filter(|(name, rows)| self.written.get(*name) != Some(rows));
        let changed_servers = changed.map(|(name, _)| name.clone()).collect();
        let Ok((plan, selection)) = self.compare(members, servers, changed_servers).await else {
            self.selector.revisit_all();
            return rt::now() + RETRY_PAUSE;
        };
        plan.unsettled().for_each(|name| self.selector.revisit(name));
        let conflicts: BTreeSet<Str> = plan.conflicts.iter().map(|it| it.0.clone()).collect();
        for member in self.conflicts.difference(&conflicts) {
            Failure::Membership.clear(member);
        }
        self.conflicts = conflicts;
        for (member, conflict) in &plan.conflicts {
            if self.log.is_due(member, rt::now()) {
                failures::raise!(warn, Failure::Membership, member, %member, "failed to register a member: {conflict}");
            }
        }
        let failed = self.commit(plan.changes).await;
        self.update_known(members, selection, &failed);
        let written = described.filter(|(name, _)| !failed.contains::<str>(name));
        self.written = written.map(|(name, rows)| (name.clone(), rows.clone())).collect();
        let pause = if failed.is_empty() { RECONCILE_INTERVAL } else { RETRY_PAUSE };
        let next = self.next_full_comparison.min(rt::now() + pause);
        self.fail_absent_nodes(plan.absent).await.map_or(next, |due| due.min(next))
    }

    /// Plans the corrections, and returns them with the names that were compared.
    async fn compare(
        &mut self,
        members: &Members,
        servers: &[RosterEntry],
        changed_servers: BTreeSet<Str>,
    ) -> Result<(Plan, Option<Selection>), rt::Closed> {
        if rt::now() >= self.next_full_comparison {
            self.next_full_comparison = rt::now() + RECONCILE_INTERVAL;
            self.selector.revisit_all();
        }
        let left = self.replica.options().links.gossip.unknown_left();
        left.iter().for_each(|name| self.selector.revisit(name));
        let store = self.replica.store();
        let selection = self.selector.select(&store, members, servers);
        let is_small = selection.as_ref().is_some_and(|names| names.len() <= MAX_INLINE_NAMES);
        let members = Members::clone(members);
        let servers = servers.to_vec();
        let leader = self.self_registration.local_node();
        let known = Arc::clone(&self.known);
        let work = move || {
            let unknown_left = left.iter().map(|name| NodeName::of(name).folded()).collect();
            let plan = plan(View {
                store: &store,
                members: &members,
                selection: selection.as_ref(),
                servers: &servers,
                leader: &leader,
                known: &known,
                unknown_left: &unknown_left,
                changed_servers: &changed_servers,
            });
            (plan, selection)
        };
        if is_small { Ok(work()) } else { rt::run_blocking(work).await }
    }

    /// Records the compared members as known. A reaped member stays known until its node is gone.
    fn update_known(
        &mut self,
        members: &Members,
        selection: Option<Selection>,
        failed: &BTreeSet<NodeName>,
    ) {
        let failed: BTreeSet<NodeName> = failed.iter().map(|name| name.folded()).collect();
        let known = Arc::make_mut(&mut self.known);
        let Some(selection) = selection else {
            known.retain(|name| failed.contains(name));
            known.extend(members.keys().map(|name| NodeName::of(name).folded()));
            return;
        };
        for (name, members) in selection {
            if !members.is_empty() {
                known.insert(name);
            } else if !failed.contains(&name) {
                known.remove(&name);
            }
        }
    }

    /// Commits the changes, and returns the nodes for which that failed.
    async fn commit(&self, changes: Vec<Change>) -> BTreeSet<NodeName> {
        let commit = |Change { node, event, commands }| async move {
            for command in commands {
                if let Err(error) = self.replica.command(command).await {
                    if self.log.is_due(&node, rt::now()) {
                        tracing::warn!(member = %node, %error, "failed to reconcile member; retrying");
                    }
                    return Some(node);
                }
            }
            tracing::info!(member = %node, "{event}");
            Failure::Membership.clear(node);
            None
        };
        let results = stream::iter(changes).map(commit).buffered(MAX_CONCURRENT_CHANGES);
        results.collect::<Vec<_>>().await.into_iter().flatten().collect()
    }

    /// Fails the nodes whose grace has passed. Returns the time at which the next grace ends.
    async fn fail_absent_nodes(&mut self, mut absent: Vec<AgentNode>) -> Option<Instant> {
        let (now, before) = (rt::now(), std::mem::take(&mut self.absent_since));
        let key = |row: &AgentNode| (row.node.partition.clone(), row.node.node.clone());
        absent.retain(|row| {
            let since = before.get(&key(row)).copied().unwrap_or(now);
            self.absent_since.insert(key(row), since);
            since + ABSENCE_GRACE <= now
        });
        let failed = self.commit(absent.iter().filter_map(failure).collect()).await;
        absent.retain(|row| !failed.contains(&row.node.node));
        let grace = self.replica.options().reconnect_timeout.as_millis();
        let grace = u64::try_from(grace).unwrap_or(u64::MAX);
        for batch in absent.chunks(AWAIT_BATCH_SIZE) {
            let command = Command::NodesAwait { nodes: batch.iter().map(key).collect(), grace };
            // Until all servers support the command, the nodes stay failed without a deadline.
            if command.since() <= self.replica.store().apply_version()
                && let Err(error) = self.replica.command(command).await
            {
                tracing::warn!(%error, "failed to set a deadline for absent nodes; retrying");
            }
        }
        self.absent_since
            .values()
            .map(|since| *since + ABSENCE_GRACE)
            .filter(|due| *due > now)
            .min()
    }
}
