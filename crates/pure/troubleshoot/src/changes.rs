//! The last recorded changes on a call's path. They are evidence, and never decide a status.
//!
//! The lines have the reader's permissions, so they must not be sent to a peer, or shown to a token
//! on whose behalf an agent reads.

mod author;
mod suspects;

use std::{collections::BTreeSet, ops::RangeInclusive, sync::Arc};

use model::{
    CheckServiceNode, NodeName, Scope, Str, Tenancy, Timestamp,
    acl::{Authorizer, Required},
    change::{Action, Change, NOT_RECORDING, ObjectKind},
    mesh::traffic::FlowEnd,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader, ServiceQuery, Store,
    exports::{export_chain, terminating_gateways},
    query::{
        KeyListPolicy, LeaderView, Query, changes_peer, changes_service, is_allowed,
        visible_changes,
    },
};

use self::author::change_line;
pub(crate) use self::author::quoted_description;
pub use self::{author::token_name, suspects::Suspects};
use crate::{
    commands::{self, Command},
    links::ROUTING_KINDS,
    observed::Pair,
    report::{Code, Finding},
};

/// Maximum number of lines for one call.
const MAX_LINES: usize = 3;
/// Maximum time between a listed change and the failure: one day.
const MAX_AGE_NANOS: i64 = 24 * 3_600 * 1_000_000_000;
/// Maximum error of the time of a first failure, which is derived from the ages in reports.
const TOLERANCE_NANOS: i64 = 5_000_000_000;

/// The permissions of the token that will see a report, or `None` if it is unrestricted.
#[derive(Clone, Debug)]
pub struct Requester(pub Option<Arc<Authorizer>>);

impl Requester {
    pub fn reader<'s>(&'s self, store: &'s Store) -> Reader<'s> {
        match &self.0 {
            Some(rules) => Reader::with_authorizer(store, rules),
            None => Reader::new(store),
        }
    }
}

/// Query for the lines about one call, for an agent without a store.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PathChanges {
    pub datacenter: Str,
    pub source: Option<FlowEnd>,
    pub destination: FlowEnd,
    pub first_failure: Timestamp,
    /// A server of release 0.6.0 ignores it.
    #[serde(default, skip_serializing_if = "Suspects::is_all")]
    pub suspects: Suspects,
}

impl Query for PathChanges {
    type Output = Vec<String>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Vec<String> {
        self.describe(reader, &self.before_failure(reader))
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(lines: &Vec<String>) -> usize {
        lines.len()
    }
}

impl PathChanges {
    fn at(&self, offset: i64) -> Timestamp {
        Timestamp(self.first_failure.0.saturating_add(offset))
    }

    /// Returns the suspected changes of `period`, oldest first.
    fn during(&self, reader: &Reader<'_>, period: &RangeInclusive<Timestamp>) -> Vec<Change> {
        let Self { datacenter, source, destination, suspects, .. } = self;
        let changes = on_path(reader, datacenter, source.as_ref(), destination, period);
        changes.into_iter().filter(|it| suspects.include(it)).collect()
    }

    /// Returns the last changes up to the first failure, newest first.
    fn before_failure(&self, reader: &Reader<'_>) -> Vec<Change> {
        let changes = self.during(reader, &(self.at(-MAX_AGE_NANOS)..=self.at(TOLERANCE_NANOS)));
        let (mut listed, later): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|it| it.time <= self.first_failure);
        // These may be reactions to the failure, so they must not displace the last earlier change.
        listed.extend(later.into_iter().take(MAX_LINES - 1));
        listed.into_iter().rev().take(MAX_LINES).collect()
    }

    fn describe(&self, reader: &Reader<'_>, changes: &[Change]) -> Vec<String> {
        if self.suspects != Suspects::Nothing && !state::changes::is_recording(reader.store()) {
            return vec![NOT_RECORDING.to_owned()];
        }
        let line = |change: &Change| {
            let is_close = change.time > self.at(-TOLERANCE_NANOS);
            let note = if is_close { " (within seconds of the first failure)" } else { "" };
            change_line(reader, change) + note
        };
        changes.iter().map(line).collect()
    }
}

/// Cites the changes before the start of `finding`, if that is known.
pub(crate) fn with_changes(
    mut finding: Finding,
    requester: &Reader<'_>,
    datacenter: &Str,
    (source, destination): &Pair,
) -> Finding {
    if let (Some(since), Some(destination)) = (finding.since, destination) {
        cite(&mut finding, requester, datacenter, (since, source.as_ref(), destination));
    }
    finding
}

/// Adds the changes that may have caused `finding` to its evidence, and the way to undo the last
/// edit of a config entry to its remedy. It scans the record, so a report must limit the number of
/// its calls.
pub(crate) fn cite(
    finding: &mut Finding,
    reader: &Reader<'_>,
    datacenter: &Str,
    (since, source, destination): (Timestamp, Option<&FlowEnd>, &FlowEnd),
) {
    let query = PathChanges {
        datacenter: datacenter.clone(),
        source: source.cloned(),
        destination: destination.clone(),
        first_failure: since,
        suspects: Suspects::of(finding),
    };
    let changes = if finding.code == Code::TrafficEnded {
        // This finding begins with the last call, so its cause follows its start.
        let later = query.during(reader, &(query.at(-TOLERANCE_NANOS)..=Timestamp(i64::MAX)));
        let first: Vec<_> = later.into_iter().take(MAX_LINES).rev().collect();
        finding.evidence.extend(first.iter().map(|change| change_line(reader, change)));
        first
    } else {
        let earlier = query.before_failure(reader);
        finding.evidence.extend(query.describe(reader, &earlier));
        earlier
    };
    let has_earlier_version = |change: &&Change| {
        matches!(change.kind, ObjectKind::ConfigEntry | ObjectKind::Intentions)
            && matches!(change.action, Action::Updated | Action::Deleted)
            && !change.truncated
    };
    // An ended call names its own entry, unless it was another one that changed.
    let advice = finding.advice().unwrap_or_default();
    let undo = |change: &Change| undo_advice(&change.tenancy(), &change.subkind, &change.name);
    let sentences: Vec<String> = changes.iter().filter(has_earlier_version).map(undo).collect();
    if let Some(newest) = sentences.first()
        && !sentences.iter().any(|it| advice.contains(it.as_str()))
    {
        format!("{advice} {newest}").trim_start().clone_into(&mut finding.remedy.text);
    }
}

/// Returns the sentence that tells how to find and undo a change to a config entry. It is no step
/// of a remedy, because only the operator can tell whether the last change is the wrong one.
pub(crate) fn undo_advice(tenancy: &Tenancy, kind: &str, name: &str) -> String {
    let scope = commands::Scope::new(&tenancy.partition, &tenancy.namespace);
    let history = Command::ConfigHistory { scope, kind, name };
    let rollback = Command::RollBackConfig { scope, kind, name };
    format!(
        "If a change to {kind} {name} in this cluster is the cause, `{history}` shows it, and \
         `{rollback}` undoes the latest change; add -version for an earlier one."
    )
}

/// Returns the readable changes of `period` on the path of a call, oldest first.
pub fn on_path(
    reader: &Reader<'_>,
    datacenter: &Str,
    source: Option<&FlowEnd>,
    destination: &FlowEnd,
    period: &RangeInclusive<Timestamp>,
) -> BTreeSet<Change> {
    let path = Path::read(reader, datacenter, source, destination);
    let is_wanted = |it: &Change| period.contains(&it.time) && path.includes(reader, it);
    path.partitions().iter().flat_map(|it| visible_changes(reader, it, &is_wanted)).collect()
}

struct Path {
    /// The destination, the targets of its chain and their terminating gateways.
    callees: Vec<FlowEnd>,
    source: Option<FlowEnd>,
    /// The nodes and services of the callees' instances and proxies, and of the mesh gateways.
    serving: Instances,
    /// The same for the source.
    calling: Instances,
    /// The partitions that the call enters from a peer or from another partition.
    exporters: BTreeSet<Str>,
    /// `true` if the call goes to a peer.
    is_imported: bool,
}

#[derive(Default)]
struct Instances {
    /// Partition and folded name of each node.
    nodes: BTreeSet<(Str, NodeName)>,
    /// Namespace and name of each service.
    services: BTreeSet<(Str, model::ServiceName)>,
}

impl Instances {
    fn add(&mut self, partition: &Str, rows: &[CheckServiceNode]) {
        let instances = rows.iter().map(|row| &row.service);
        self.services.extend(instances.map(|it| (it.namespace.clone(), it.service.clone())));
        self.nodes.extend(rows.iter().map(|row| (partition.clone(), row.node.node.folded())));
    }

    fn add_service(&mut self, reader: &Reader<'_>, end: &FlowEnd) {
        for connect in [false, true] {
            let rows = reader.query_unfiltered(&ServiceQuery {
                scope: Scope::local(&end.partition),
                namespace: end.service.namespace.clone(),
                name: end.service.name.clone(),
                connect,
                tags: Vec::new(),
            });
            self.add(&end.partition, &rows);
        }
    }

    fn has_node_of(&self, change: &Change) -> bool {
        self.nodes.contains(&(change.partition.clone(), NodeName::of(&change.node).folded()))
    }
}

impl Path {
    fn read(
        requester: &Reader<'_>,
        datacenter: &Str,
        source: Option<&FlowEnd>,
        destination: &FlowEnd,
    ) -> Self {
        // A separate reader, so that hidden evidence does not mark the report as incomplete.
        let reader = &Reader::new(requester.store());
        // The selection of changes must not reveal the targets or the nodes of a hidden service.
        let may_expand = |end: &FlowEnd| {
            let (scope, service) = (Scope::local(&end.partition), &end.service);
            end.peer.is_local()
                && is_allowed(requester, |acl| {
                    acl.can_read_service(&scope, &service.namespace, &service.name)
                })
        };
        let home = &destination.partition;
        let mut callees = vec![destination.clone()];
        if may_expand(destination)
            && let Some(chain) = export_chain(reader, home, &destination.service, datacenter)
        {
            callees.extend(chain.targets.values().map(|target| {
                let partition = if target.peer.is_local() { &target.partition } else { home };
                FlowEnd::new(&target.peer, partition, &target.namespace, &target.service)
            }));
        }
        let mut gateways = Vec::new();
        for end in callees.iter().filter(|&end| may_expand(end)) {
            for row in terminating_gateways(reader, &end.partition, &end.service) {
                let gateway = &row.service;
                gateways.push(FlowEnd::new(
                    &end.peer,
                    &end.partition,
                    &gateway.namespace,
                    &gateway.service,
                ));
            }
        }
        callees.extend(gateways);
        callees.sort();
        callees.dedup();
        let origin = source.unwrap_or(destination);
        let is_from_peer = source.is_some_and(|it| !it.peer.is_local());
        let entered = callees
            .iter()
            .filter(|it| it.peer.is_local() && (is_from_peer || it.partition != origin.partition));
        let mut path = Self {
            exporters: entered.map(|it| it.partition.clone()).collect(),
            is_imported: callees.iter().any(|it| !it.peer.is_local()),
            source: source.cloned(),
            serving: Instances::default(),
            calling: Instances::default(),
            callees,
        };
        for end in path.callees.iter().filter(|&end| may_expand(end)) {
            path.serving.add_service(reader, end);
        }
        if let Some(source) = source.filter(|&end| may_expand(end)) {
            path.calling.add_service(reader, source);
        }
        if path.leaves_partition() {
            for partition in path.partitions() {
                path.serving.add(&partition, &reader.mesh_gateways(&partition));
            }
        }
        path
    }

    fn leaves_partition(&self) -> bool {
        self.is_imported || !self.exporters.is_empty()
    }

    fn partitions(&self) -> BTreeSet<Str> {
        self.callees.iter().chain(&self.source).map(|end| end.partition.clone()).collect()
    }

    fn includes(&self, reader: &Reader<'_>, change: &Change) -> bool {
        let is_here = |end: &&FlowEnd| end.partition == change.partition;
        let is_about = |end: &FlowEnd| {
            if end.peer.is_local() {
                changes_service(change, &end.service.namespace, &end.service.name)
            } else {
                changes_peer(reader, change, &end.peer)
            }
        };
        let mut callees = self.callees.iter().filter(is_here);
        match (&change.kind, &*change.subkind) {
            // The agents' CA certifies no proxy.
            (ObjectKind::Ca, _) => &*change.name != "agent",
            (ObjectKind::Cluster, _) | (ObjectKind::ConfigEntry, "proxy-defaults" | "mesh") => true,
            (ObjectKind::ImportQuota, _) => self.is_imported,
            (ObjectKind::Gateway, "mesh-gateway") => self.leaves_partition(),
            (ObjectKind::ConfigEntry, "exported-services") => {
                self.exporters.contains(&change.partition)
            }
            // An upstream that names a peer has no discovery chain here.
            (ObjectKind::ConfigEntry, "sameness-group") => {
                self.leaves_partition() && callees.any(|it| it.peer.is_local())
            }
            (ObjectKind::ConfigEntry, "jwt-provider") => callees.any(|it| it.peer.is_local()),
            // The instances of a removed host are gone, so it may have been on any path.
            (ObjectKind::Host, _) => {
                change.action == Action::Removed
                    || self.serving.has_node_of(change)
                    || self.calling.has_node_of(change)
            }
            // A service in maintenance still makes calls.
            (ObjectKind::Maintenance, _) => {
                let mut services = self.serving.services.iter();
                self.serving.has_node_of(change)
                    && (change.name.is_empty()
                        || services.any(|it| changes_service(change, &it.0, &it.1)))
            }
            // These apply to the calls that a service gets, and not to those that it makes.
            (kind, subkind)
                if *kind == ObjectKind::Intentions || ROUTING_KINDS.contains(&subkind) =>
            {
                callees.any(is_about)
            }
            _ => callees.chain(self.source.iter().filter(is_here)).any(is_about),
        }
    }
}

#[cfg(test)]
mod tests;
