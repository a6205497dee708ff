//! The status and the recent calls of the cluster's proxies, which every server holds in memory.
//!
//! ```text
//! agent ── ReportProxies ──► leader's Table ── blocking request ──► followers' Tables ──► queries
//! ```
//!
//! A status changes with every acknowledgement, so it is not written to the log. An agent reports a
//! change at once, and repeats every status periodically. That repairs whatever an election or a
//! restart lost, and lets a status expire when its agent falls silent. No row is ever retracted:
//! readers start from the catalog, so they never see the row of a deregistered proxy, and each
//! server drops it once it has expired. Until then, readers do see a row that its agent has marked
//! as withdrawn from the catalog.
//!
//! A proxy without an agent is reported by each server that has held its stream. The leader keeps
//! the report of the newest stream.

mod history;
mod table;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use model::{
    CheckServiceNode, NodeName, Scope, Str, Tenancy,
    acl::{Access::Write, Permission, Required, Resource},
    agent::ScopedId,
    member::MemberStatus,
    mesh::{
        proxy_status::{ProxyStatus, ReportedStatus},
        traffic::Traffic,
    },
    tenancy::ALL_NAMESPACES,
};
use parking_lot::Mutex;
use raft::rt::{
    self,
    channel::{Notify, watch},
};
use serde::{Deserialize, Serialize};
use state::{
    TableId,
    query::{NodeServices, has_proxies},
};

use self::{
    history::History,
    table::{ProxyKey, Row, Table},
};
use crate::{
    RpcError,
    forward::{Failure, Forwarder, Leader, LeaderRoute, Route},
    peers::StreamOverlay,
    replica::Replica,
    tasks::Tasks,
};

pub(crate) const CHANGES_METHOD: &str = "proxies.changes";
/// Method by which a server reports on proxies of any node. It takes a list of [`ReportProxies`].
pub(crate) const STREAMS_METHOD: &str = "proxies.streams";

/// Maximum length of a name in a report, in bytes.
const MAX_NAME_BYTES: usize = 1_024;
const MAX_VALIDITY: Duration = Duration::from_secs(600);
/// Maximum time for which the leader holds a follower's request without a change.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Minimum time between a follower's requests, so that each carries many reports.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Minimum time between two notifications of readers. Each one renders every live page again, and
/// in a large cluster some proxy is always changing.
const NOTIFY_INTERVAL: Duration = Duration::from_millis(500);

/// An agent's report on some of its proxies.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportProxies {
    pub partition: Str,
    pub node: NodeName,
    /// Time after which the statuses are unknown, unless they are repeated.
    pub valid_for: Duration,
    /// The namespace, ID and status of each proxy.
    pub proxies: Vec<(Str, Str, ProxyStatus)>,
    /// The recent calls of each of `proxies`, unless it does not report them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub traffic: Vec<Option<Traffic>>,
}

impl ReportProxies {
    pub const MAX_PROXIES: usize = 256;

    pub(crate) fn required_permissions(&self) -> Required {
        Permission::named(
            Resource::Node,
            Write,
            &Tenancy::of_partition(&self.partition),
            self.node.as_shared(),
        )
    }
}

/// A position in one leader's sequence of reports.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    term: u64,
    sequence: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Changes {
    next: Cursor,
    rows: Vec<Row>,
}

#[derive(Debug)]
pub(crate) struct ProxyStatuses {
    replica: Replica,
    /// Proxy status shares the watch of stream status, because the same pages show both.
    readers: StreamOverlay,
    changed: Notify,
    table: Arc<Mutex<Table>>,
    /// The table's last sequence number.
    sequence: watch::Sender<u64>,
    pub(crate) history: History,
}

impl ProxyStatuses {
    pub(crate) fn new(replica: Replica, readers: StreamOverlay) -> Self {
        let table = Arc::new(Mutex::new(Table::default()));
        replica.metrics().register_cache("proxy_statuses", &table, |table| table.lock().size());
        let history = History::new(replica.metrics());
        let sequence = Default::default();
        Self { replica, readers, changed: Notify::new(), table, sequence, history }
    }

    pub(crate) fn get(&self, proxy: &CheckServiceNode) -> Option<ReportedStatus> {
        let row = &proxy.service;
        let key =
            ProxyKey::new(&row.partition, &proxy.node.node, &row.namespace, row.effective_id());
        let mut reported =
            self.table.lock().get(&key, rt::now()).filter(|_| row.peer_name.is_local())?;
        // Expire the status if the server that held the stream is down, because it cannot report
        // that the stream has ended.
        reported.is_expired |= reported.status.server.as_deref().is_some_and(|it| self.is_down(it));
        Some(reported)
    }

    pub(crate) fn traffic(&self, proxy: &CheckServiceNode) -> Option<Traffic> {
        let row = Some(&proxy.service).filter(|row| row.peer_name.is_local())?;
        let key =
            ProxyKey::new(&row.partition, &proxy.node.node, &row.namespace, row.effective_id());
        let (traffic, age) = self.table.lock().traffic(&key, rt::now())?;
        Some(Arc::unwrap_or_clone(traffic).aged(age))
    }

    fn is_down(&self, server: &str) -> bool {
        let members = self.replica.options().links.gossip.members();
        members.borrow().get(server).is_some_and(|member| member.status != MemberStatus::Alive)
    }

    pub(crate) fn withdrawn(&self, partition: &str) -> Vec<(Str, ScopedId, ReportedStatus)> {
        self.table.lock().withdrawn(partition, rt::now())
    }

    /// Records an agent's authorized report on the leader.
    pub(crate) fn report(&self, mut report: ReportProxies) -> Result<(), RpcError> {
        for (_, _, status) in &mut report.proxies {
            status.server = None;
        }
        self.record(report)
    }

    /// Sends this server's reports on the streams that it holds to the leader.
    pub(crate) async fn send_streams(
        &self,
        forwarder: &Forwarder,
        mut reports: Vec<ReportProxies>,
    ) -> Result<(), RpcError> {
        for (_, _, status) in reports.iter_mut().flat_map(|report| &mut report.proxies) {
            status.server = Some(self.replica.options().node_name.to_string());
        }
        let Some(Leader::Remote(leader)) = LeaderRoute(&self.replica).target() else {
            return self.record_streams(reports);
        };
        let call = forwarder.call::<_, ()>(leader, STREAMS_METHOD, &reports);
        match rt::timeout_at(rt::now() + MAX_WAIT, call).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(Failure::Failed(error))) => Err(error),
            Ok(Err(_)) | Err(_) => Err(RpcError::NoLeader),
        }
    }

    /// Serves [`STREAMS_METHOD`] on the leader.
    pub(crate) fn record_streams(&self, reports: Vec<ReportProxies>) -> Result<(), RpcError> {
        if !self.replica.is_leader() {
            return Err(RpcError::NoLeader);
        }
        reports.into_iter().try_for_each(|report| self.record(report))
    }

    fn record(&self, report: ReportProxies) -> Result<(), RpcError> {
        let ReportProxies { partition, node, valid_for, proxies, traffic } = report;
        if proxies.len() > ReportProxies::MAX_PROXIES {
            return Err(RpcError::TooLarge(format!(
                "the report lists more than {} proxies; split it",
                ReportProxies::MAX_PROXIES
            )));
        }
        let (reported_at, valid_for) = (self.replica.now(), valid_for.min(MAX_VALIDITY));
        let mut traffic = traffic.into_iter();
        let rows = proxies.into_iter().filter_map(|(namespace, id, status)| {
            let traffic = traffic.next().flatten();
            let names = [&partition, node.as_shared(), &namespace, &id];
            // Such a proxy stays unknown, without affecting the others of its agent.
            names.iter().all(|name| name.len() <= MAX_NAME_BYTES).then(|| Row {
                key: ProxyKey::new(&partition, &node, &namespace, &id),
                status: Arc::new(status.truncated()),
                traffic: traffic.map(|it| Arc::new(it.truncated())),
                reported_at,
                age: Duration::ZERO,
                valid_for,
            })
        });
        let mut rows: Vec<Row> = rows.collect();
        // A report may precede its registration, but a node's token must not be able to evict the
        // rows of other nodes with proxies that do not exist.
        if self.table.lock().is_half_full() {
            let registered = self.registered(&partition, &node);
            rows.retain(|row| registered.contains(&row.key));
        }
        self.insert(rows, |table, row, now| table.offer(row, |it| self.is_down(it), now));
        Ok(())
    }

    fn registered(&self, partition: &Str, node: &NodeName) -> BTreeSet<ProxyKey> {
        let (scope, namespace) = (Scope::local(partition), ALL_NAMESPACES.into());
        let found =
            self.replica.store().query(&NodeServices { scope, namespace, node: node.clone() });
        let rows = found.iter().flat_map(|(_, services)| services);
        rows.map(|row| ProxyKey::new(partition, node, &row.namespace, row.effective_id())).collect()
    }

    fn insert(&self, rows: Vec<Row>, insert: impl Fn(&mut Table, Row, rt::Instant) -> bool) {
        let (mut table, now) = (self.table.lock(), rt::now());
        let mut has_changed = false;
        for row in rows {
            has_changed |= insert(&mut table, row, now);
        }
        self.sequence.send_replace(table.sequence());
        drop(table);
        // Wake readers only if a status or the set of failing flows has changed. Repeated reports,
        // new traffic figures and expiries reach readers when their watch times out.
        if has_changed {
            self.changed.notify_one();
        }
    }

    /// Serves [`CHANGES_METHOD`] on the leader.
    pub(crate) async fn changes(&self, after: Cursor) -> Result<Changes, RpcError> {
        let term = self.replica.consensus().leadership().borrow().term;
        if !self.replica.is_leader() {
            return Err(RpcError::NoLeader);
        }
        let mut sequence = self.sequence.subscribe();
        // A leader that restarts may resume its term with an empty table.
        let is_known = after.term == term && after.sequence <= *sequence.borrow();
        let after = if is_known { after.sequence } else { 0 };
        drop(rt::timeout_at(rt::now() + MAX_WAIT, sequence.wait_for(|last| *last > after)).await);
        let (rows, sequence) = self.table.lock().rows_after(after, rt::now());
        Ok(Changes { next: Cursor { term, sequence }, rows })
    }

    fn prune(&self) {
        let store = self.replica.store();
        self.table.lock().prune(|key| key.is_registered(&store), rt::now());
    }

    /// Notifies readers of changes, prunes the table, samples the history, and copies the leader's
    /// table while this server is a follower and proxies exist. Returns when the server stops.
    pub(crate) async fn run(self: &Arc<Self>, forwarder: &Forwarder, tasks: &Tasks) {
        let mut proxies = self.replica.consensus().watch_tables(&[TableId::ServicesByKind]);
        let mut leadership = self.replica.consensus().leadership();
        let following = async {
            let mut cursor = Cursor::default();
            loop {
                leadership.mark_unchanged();
                if self.replica.is_leader() || !has_proxies(&self.replica.store()) {
                    tokio::select! {
                        change = proxies.next() => if change.is_none() { return },
                        changed = leadership.changed() => if changed.is_err() { return },
                    }
                    continue;
                }
                let fetch = rt::timeout_at(rt::now() + 2 * MAX_WAIT, self.fetch(forwarder, cursor));
                let next = tokio::select! {
                    fetched = fetch => fetched.ok().flatten(),
                    () = self.replica.leader_changed() => Some(cursor),
                };
                cursor = next.unwrap_or(cursor);
                rt::sleep(if next.is_some() { MIN_INTERVAL } else { RETRY_DELAY }).await;
            }
        };
        let notifying = async {
            loop {
                self.changed.notified().await;
                self.readers.notify_readers();
                rt::sleep(NOTIFY_INTERVAL).await;
            }
        };
        let sampling = async {
            loop {
                rt::sleep(history::INTERVAL).await;
                let statuses = Arc::clone(self);
                let work = move || {
                    statuses.prune();
                    history::sample(&statuses);
                };
                // A sample reads every proxy, which would delay the other tasks of this thread.
                if !has_proxies(&self.replica.store()) {
                    work();
                } else if let Err(error) = rt::run_blocking(work).await {
                    tracing::warn!(%error, "failed to sample the calls of proxies; retrying");
                }
            }
        };
        tokio::select! {
            biased;
            () = following => {}
            () = notifying => {}
            () = sampling => {}
            () = tasks.stopping() => {}
        }
    }

    async fn fetch(&self, forwarder: &Forwarder, after: Cursor) -> Option<Cursor> {
        let Leader::Remote(leader) = LeaderRoute(&self.replica).target()? else { return None };
        let Changes { next, rows } = forwarder.call(leader, CHANGES_METHOD, &after).await.ok()?;
        self.insert(rows, Table::insert);
        Some(next)
    }
}
