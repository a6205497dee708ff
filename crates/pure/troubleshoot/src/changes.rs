//! The last recorded changes on a call's path. They are evidence, and never decide a status.
//!
//! The lines have the reader's permissions, so they must not be sent to a peer, or shown to a token
//! on whose behalf an agent reads.

use std::{collections::BTreeSet, ops::RangeInclusive, sync::Arc};

use model::{
    NodeName, Scope, Str, Timestamp,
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

use crate::{observed::Pair, report::Finding};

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
}

impl Query for PathChanges {
    type Output = Vec<String>;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Vec<String> {
        let Self { datacenter, source, destination, first_failure } = self;
        before_failure(reader, datacenter, source.as_ref(), destination, *first_failure)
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

/// Adds the changes before the start of `finding`, if that is known, to its evidence.
pub(crate) fn with_changes(
    finding: Finding,
    requester: &Reader<'_>,
    datacenter: &Str,
    (source, destination): &Pair,
) -> Finding {
    let (Some(since), Some(destination)) = (finding.since, destination) else { return finding };
    let lines = before_failure(requester, datacenter, source.as_ref(), destination, since);
    finding.evidence_lines(lines)
}

/// Describes the last changes on the path of a call up to `first_failure`, newest first. It scans
/// the record, so a report must limit the number of its calls.
pub(crate) fn before_failure(
    reader: &Reader<'_>,
    datacenter: &Str,
    source: Option<&FlowEnd>,
    destination: &FlowEnd,
    first_failure: Timestamp,
) -> Vec<String> {
    if !state::changes::is_recording(reader.store()) {
        return vec![NOT_RECORDING.to_owned()];
    }
    let at = |offset: i64| Timestamp(first_failure.0.saturating_add(offset));
    let period = at(-MAX_AGE_NANOS)..=at(TOLERANCE_NANOS);
    let changes = on_path(reader, datacenter, source, destination, &period);
    let (mut listed, later): (Vec<_>, Vec<_>) =
        changes.iter().partition(|it| it.time <= first_failure);
    // These may be reactions to the failure, so they must not displace the last earlier change.
    listed.extend(later.into_iter().take(MAX_LINES - 1));
    let line = |change: &Change| {
        let is_close = change.time > at(-TOLERANCE_NANOS);
        let note = if is_close { " (within seconds of the first failure)" } else { "" };
        format!("Changed at {change}{note}")
    };
    listed.into_iter().rev().take(MAX_LINES).map(line).collect()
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
    let partitions: BTreeSet<&Str> = path.ends.iter().map(|end| &end.partition).collect();

    partitions.into_iter().flat_map(|it| visible_changes(reader, it, &is_wanted)).collect()
}

struct Path {
    /// The source, the destination, the targets of its chain and their terminating gateways.
    ends: Vec<FlowEnd>,
    /// Partition and folded name of each node with an instance, proxy or gateway of the call.
    nodes: BTreeSet<(Str, NodeName)>,
    /// Namespace and service name of those instances, proxies and gateways.
    services: BTreeSet<(Str, model::ServiceName)>,
    /// `true` if the call leaves a partition, so that exports and mesh gateways matter.
    is_exported: bool,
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
        let mut ends = vec![destination.clone()];
        if may_expand(destination)
            && let Some(chain) = export_chain(reader, home, &destination.service, datacenter)
        {
            ends.extend(chain.targets.values().map(|target| {
                let partition = if target.peer.is_local() { &target.partition } else { home };
                FlowEnd::new(&target.peer, partition, &target.namespace, &target.service)
            }));
        }
        let mut gateways = Vec::new();
        for end in ends.iter().filter(|&end| may_expand(end)) {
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
        ends.extend(gateways.into_iter().chain(source.cloned()));
        ends.sort();
        ends.dedup();
        let is_exported = ends.iter().any(|end| !end.peer.is_local() || end.partition != *home);
        let mut nodes = BTreeSet::new();
        let mut services = BTreeSet::new();
        for end in &ends {
            let scope = Scope::local(&end.partition);
            let mut rows =
                if is_exported { reader.mesh_gateways(&end.partition) } else { Vec::new() };
            for connect in [false, true].into_iter().filter(|_| may_expand(end)) {
                rows.extend(reader.query_unfiltered(&ServiceQuery {
                    scope: scope.clone(),
                    namespace: end.service.namespace.clone(),
                    name: end.service.name.clone(),
                    connect,
                    tags: Vec::new(),
                }));
            }
            let instances = rows.iter().map(|row| &row.service);
            services.extend(instances.map(|it| (it.namespace.clone(), it.service.clone())));
            nodes.extend(rows.iter().map(|row| (end.partition.clone(), row.node.node.folded())));
        }
        Self { ends, nodes, services, is_exported }
    }

    fn includes(&self, reader: &Reader<'_>, change: &Change) -> bool {
        let mut ends = self.ends.iter().filter(|end| end.partition == change.partition);
        let is_on_node = || {
            self.nodes.contains(&(change.partition.clone(), NodeName::of(&change.node).folded()))
        };
        match (&change.kind, &*change.subkind) {
            (ObjectKind::Ca | ObjectKind::Cluster, _)
            | (ObjectKind::ConfigEntry, "proxy-defaults" | "mesh" | "jwt-provider") => true,
            (ObjectKind::ImportQuota, _)
            | (ObjectKind::Gateway, "mesh-gateway")
            | (ObjectKind::ConfigEntry, "exported-services" | "sameness-group") => self.is_exported,
            // The instances of a removed host are gone, so it may have been on any path.
            (ObjectKind::Host, _) => change.action == Action::Removed || is_on_node(),
            (ObjectKind::Maintenance, _) => {
                let mut services = self.services.iter();
                is_on_node()
                    && (change.name.is_empty()
                        || services.any(|it| changes_service(change, &it.0, &it.1)))
            }
            _ => ends.any(|end| {
                if end.peer.is_local() {
                    changes_service(change, &end.service.namespace, &end.service.name)
                } else {
                    changes_peer(reader, change, &end.peer)
                }
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{
        ConfigEntry, QualifiedName, Tenancy,
        acl::{DefaultPolicy, Rules},
    };
    use serde_json::{Value, json};
    use state::{Envelope, FORMAT, Reply, RequestId};

    use super::*;

    /// Applies a command ten seconds after the previous one.
    fn apply(store: &mut Store, command: Value) {
        let index = store.index() + 1;
        let command = serde_json::from_value(command).unwrap();
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: index * 10_000, request_id, command };
        let reply = store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    fn lines(store: &Store, second: u64) -> Vec<String> {
        lines_for(&Reader::new(store), second)
    }

    fn lines_for(reader: &Reader<'_>, second: u64) -> Vec<String> {
        let service = QualifiedName::in_default_namespace("api");
        let api = FlowEnd { partition: "default".into(), service, peer: "".into() };
        let time = Timestamp::from_millis(second * 1_000);
        before_failure(reader, &"dc1".into(), None, &api, time)
    }

    #[test]
    fn path_has_only_its_own_hosts_gateways_and_peers() {
        let mut store = Store::default();
        apply(&mut store, json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
        let register = json!({"Register": {
            "scope": Scope::default(), "node": {"Node": "a", "Address": "192.0.2.1"},
            "service": {"ID": "web", "Service": "web"},
        }});
        apply(&mut store, register);
        let invite = json!({"PeeringGenerate": {
            "peering": {"peering": {"ID": "1", "Name": "east"}, "manual_addresses": []},
            "establishment": "s", "group": "shops",
        }});
        apply(&mut store, invite);
        let reader = Reader::new(&store);
        let end = |peer: &str, name: &str| FlowEnd::new(&peer.into(), "default", "default", name);
        let paths = ["", "east"].map(|peer| {
            Path::read(&reader, &"dc1".into(), Some(&end("", "web")), &end(peer, "api"))
        });
        let change = |kind: ObjectKind, name: &str, node: &str| {
            Change::new(kind, name, Action::Updated).within("default", "default").on_node(node)
        };
        let gateway = change(ObjectKind::Gateway, "gw", "b");
        let (both, peered, neither) = ([true, true], [false, true], [false, false]);
        for (change, expected) in [
            (change(ObjectKind::Host, "", "A"), both),
            (change(ObjectKind::Host, "", "b"), neither),
            (Change { action: Action::Removed, ..change(ObjectKind::Host, "", "b") }, both),
            (change(ObjectKind::Maintenance, "", "a"), both),
            (change(ObjectKind::Maintenance, "", "b"), neither),
            (change(ObjectKind::Maintenance, "web", "a"), both),
            (change(ObjectKind::Maintenance, "unrelated", "a"), neither),
            (Change::new(ObjectKind::Ca, "mesh", Action::Rotated), both),
            (Change { subkind: "mesh-gateway".into(), ..gateway.clone() }, peered),
            (Change { subkind: "api-gateway".into(), ..gateway }, neither),
            (change(ObjectKind::Peering, "east", ""), peered),
            (change(ObjectKind::Terms, "east", ""), peered),
            (change(ObjectKind::Terms, "east", "").within("team", ""), neither),
            (change(ObjectKind::Terms, "west", ""), neither),
            (change(ObjectKind::Terms, "group:shops", ""), peered),
            (change(ObjectKind::Terms, "group:banks", ""), neither),
        ] {
            let included = paths.each_ref().map(|path| path.includes(&reader, &change));
            assert_eq!(included, expected, "{change}");
        }
    }

    #[test]
    fn lists_only_recent_changes_on_the_path_before_the_failure() {
        let mut store = Store::default();
        assert_eq!(lines(&store, 1), [NOT_RECORDING]);
        apply(&mut store, json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
        for raw in [
            json!({"Kind": "proxy-defaults", "Name": "global"}),
            json!({"Kind": "service-defaults", "Name": "v2"}),
            json!({"Kind": "service-defaults", "Name": "unrelated"}),
            json!({"Kind": "service-resolver", "Name": "api", "Redirect": {"Service": "v2"}}),
        ] {
            let mut entry = ConfigEntry::decode(&raw).unwrap();
            entry.set_tenancy(&Tenancy::default());
            entry.normalize().unwrap();
            let put = json!({"tenancy": Tenancy::default(), "entry": entry});
            apply(&mut store, json!({"ConfigPut": put}));
        }
        let expected = [
            "Changed at 1970-01-01T00:00:30Z: service-defaults v2 created",
            "Changed at 1970-01-01T00:00:20Z: proxy-defaults global created",
        ];
        assert_eq!(lines(&store, 44), expected);
        assert!(lines(&store, 55)[0].ends_with("service-resolver api created"));
        for second in [47, 53] {
            assert!(lines(&store, second)[0].contains("api created (within seconds"));
        }
        // Neither the entry of a hidden service appears, nor the target of its redirect.
        let rules = Rules::parse(r#"service "v2" { policy = "read" }"#).unwrap();
        let requester = Requester(Some(Arc::new(Authorizer::new(rules, DefaultPolicy::Deny))));
        let reader = requester.reader(&store);
        assert!(!lines_for(&reader, 55).concat().contains("service-"));
        assert!(!reader.filtered_by_acls());
        assert!(lines(&store, 100_000).is_empty());
    }
}
