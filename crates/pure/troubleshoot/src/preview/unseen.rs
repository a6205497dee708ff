//! Names the effects that a preview cannot evaluate: access whose use no report shows, rules that
//! depend on each request, and settings whose effect only a proxy knows.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    CheckServiceNode, ConfigEntry, PeerName, ProxyMode, Scope, ServiceKind, Str,
    mesh::{central_config::merge_central_config, discovery_chain::ServiceId, traffic::FlowEnd},
    peering::PeeringTerms,
    tenancy::ALL_NAMESPACES,
};
use serde_json::{Map, Value};
use state::{Reader, Store, exports::is_mesh_service, query};

use super::{
    grants::Grant,
    objects::Object,
    pairs::Pairs,
    result::{AccessKind, Unknown, UnknownKind},
    version::Version,
};
use crate::{
    destination::service_in,
    health::mesh_endpoints_query,
    links::{ROUTING_KINDS, WILDCARD},
    observed::{folded, may_read},
};

/// Fields of any config entry that end no calls.
const HARMLESS_FIELDS: &[&str] = &[
    "Kind",
    "Name",
    "Partition",
    "Namespace",
    "Meta",
    "Hash",
    "CreateIndex",
    "ModifyIndex",
    "Status",
    "BalanceInboundConnections",
    "LoadBalancer",
    "PrioritizeByLocality",
];

/// The evaluated fields that send calls elsewhere without changing a grant.
const ROUTING_FIELDS: &[&str] = &[
    "DefaultSubset",
    "Subsets",
    "Redirect",
    "Failover",
    "Splits",
    "Members",
    "DefaultForFailover",
    "IncludeLocal",
];
/// Fields that admit callers without a certificate, which are in no pair.
const PLAINTEXT_FIELDS: &[&str] = &["MutualTLSMode", "Expose"];

/// The calls that an entry can affect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Those from or to the service or gateway that it is named after.
    Service,
    Partition,
    /// Like `Partition`, but a new entry has no effect until another one refers to it.
    Referrers,
}

/// Returns the reach of a kind, and its fields whose effects the pairs and the grants show. A kind
/// or a field that is not listed counts as unknown.
fn evaluated_fields(kind: &str) -> (Reach, &'static [&'static str]) {
    match kind {
        "exported-services" => (Reach::Partition, &["Services"]),
        "service-intentions" => (Reach::Service, &["Sources", "JWT"]),
        "sameness-group" => (Reach::Partition, &["Members", "DefaultForFailover", "IncludeLocal"]),
        "service-resolver" => {
            (Reach::Service, &["DefaultSubset", "Subsets", "Redirect", "Failover"])
        }
        "service-splitter" => (Reach::Service, &["Splits"]),
        "service-defaults"
        | "service-router"
        | "api-gateway"
        | "ingress-gateway"
        | "terminating-gateway" => (Reach::Service, &[]),
        "file-system-certificate" | "inline-certificate" | "jwt-provider" => {
            (Reach::Referrers, &[])
        }
        _ => (Reach::Partition, &[]),
    }
}

pub(super) struct Unseen<'v, 'a> {
    before: &'v Version<'a>,
    /// A reader with the caller's permissions.
    viewer: Reader<'a>,
    pairs: &'v Pairs,
    /// The ends and targets of the pairs whose calls can succeed, each with `true` if the pair
    /// follows a discovery chain.
    used: BTreeSet<(FlowEnd, bool)>,
    /// `true` for each partition with a transparent proxy or a Connect-native service.
    has_undeclared_calls: BTreeMap<Str, bool>,
    /// The peers that can reach each service through the mesh.
    consumers: BTreeMap<FlowEnd, BTreeSet<PeerName>>,
    /// The reasons why the calls to each service may be missing from the reports.
    gaps: BTreeMap<FlowEnd, Vec<Unknown>>,
}

impl<'v, 'a> Unseen<'v, 'a> {
    pub(super) const fn new(
        before: &'v Version<'a>,
        viewer: Reader<'a>,
        pairs: &'v Pairs,
        used: BTreeSet<(FlowEnd, bool)>,
    ) -> Self {
        Self {
            before,
            viewer,
            pairs,
            used,
            has_undeclared_calls: BTreeMap::new(),
            consumers: BTreeMap::new(),
            gaps: BTreeMap::new(),
        }
    }

    /// Returns the reasons why a grant may be in use although no pair shows it.
    pub(super) fn use_of(&mut self, grant: &Grant) -> Vec<Unknown> {
        let Grant { kind, source, destination } = grant;
        // This does not depend on the calls, so it tells nothing about those that ACLs hide.
        let ends = [source, destination];
        if !grant.is_readable(&self.viewer) || !ends.iter().all(|it| may_read(&self.viewer, it)) {
            return vec![Unknown::hidden()];
        }
        if !source.peer.is_local() && !self.has_connected(source) {
            return Vec::new();
        }
        if !self.is_in_mesh(destination) {
            let is_used_directly =
                *kind != AccessKind::Intention && self.has_instances(destination);
            let summary = format!("{destination} has no sidecar, so its callers are not known");
            let unknown = Unknown::about(UnknownKind::NoSidecar, destination, summary);
            return Vec::from_iter(is_used_directly.then_some(unknown));
        }
        let may_call = if source.peer.is_local() {
            self.has_undeclared_calls(&source.partition)
        } else {
            self.consumers(destination).contains(&source.peer)
        };
        if may_call { self.gaps(destination) } else { Vec::new() }
    }

    /// Reports an intention whose new rules decide each request.
    pub(super) fn requests_of(&self, grant: &Grant) -> Option<Unknown> {
        let Grant { destination, .. } = grant;
        if !grant.is_readable(&self.viewer) {
            return Some(Unknown::hidden());
        }
        let summary =
            format!("the HTTP permissions or JWT rules of {destination} may deny requests");
        self.is_in_mesh(destination)
            .then(|| Unknown::about(UnknownKind::Requests, destination, summary))
    }

    /// Reports the changed fields of an entry that are not evaluated, if any call depends on them,
    /// and a changed route whose calls may be missing from the pairs.
    pub(super) fn settings_of(&mut self, object: &Object, after: &Store) -> Vec<Unknown> {
        let Object::Entry { tenancy, kind, name } = object else { return Vec::new() };
        let old = fields_of(object.entry(&self.before.reader).as_deref());
        let new = fields_of(object.entry(&Reader::new(after)).as_deref());
        let (reach, evaluated) = evaluated_fields(kind);
        if reach == Reach::Referrers && old.is_empty() {
            return Vec::new();
        }
        let changed = old.keys().chain(new.keys()).filter(|it| old.get(*it) != new.get(*it));
        let changed: BTreeSet<&str> = changed.map(String::as_str).collect();
        let (known, unknown): (Vec<&str>, Vec<&str>) = changed
            .into_iter()
            .filter(|it| !HARMLESS_FIELDS.contains(it))
            .partition(|it| evaluated.contains(it));
        // The pairs do not list a terminating gateway among their ends.
        let is_named = reach == Reach::Service && &**kind != "terminating-gateway";
        let subject: &str = if is_named { name } else { WILDCARD };
        let subject = folded(&FlowEnd::new(
            &PeerName::local(),
            &tenancy.partition,
            &tenancy.namespace,
            subject,
        ));
        // A first failover target gets only calls that would fail without it.
        let moves_calls = |field: &&str| {
            ROUTING_FIELDS.contains(field) && (*field != "Failover" || old.contains_key(*field))
        };
        let mut found = Vec::new();
        if known.iter().any(moves_calls) {
            found = self.gaps_of_any_caller(&subject);
        }
        let is_routing = ROUTING_KINDS.contains(&&**kind);
        let covers = |(end, is_routed): &(FlowEnd, bool)| {
            (*is_routed || !is_routing)
                && if is_named { *end == subject } else { end.partition == subject.partition }
        };
        let affects_plaintext =
            unknown.iter().any(|it| PLAINTEXT_FIELDS.contains(it) && old.contains_key(*it));
        if !unknown.is_empty()
            && (self.used.iter().any(covers)
                || (affects_plaintext && self.is_in_mesh(&subject))
                || !self.gaps_of_any_caller(&subject).is_empty())
        {
            let is_per_request = matches!(&**kind, "service-router" | "http-route");
            found.push(Unknown {
                kind: if is_per_request { UnknownKind::Requests } else { UnknownKind::Settings },
                destination: (is_named && kind.starts_with("service-"))
                    .then(|| subject.to_string()),
                summary: format!(
                    "{kind}/{name} changes {}, on which calls depend",
                    unknown.join(", ")
                ),
            });
        }
        found
    }

    /// Reports earlier end dates, and the lower limits and newly hidden instances of consumers.
    pub(super) fn stricter_terms(&self, after: &Version<'_>) -> BTreeSet<Unknown> {
        let mut found = BTreeSet::new();
        for (partition, peer) in self.before.peerings.keys() {
            let Some(new) = after.reader.peering_terms(partition, peer) else { continue };
            let old = self.before.reader.peering_terms(partition, peer).unwrap_or_default();
            if let Some(end) = new.ends_at.filter(|new| old.ends_at.is_none_or(|old| new.0 < old.0))
            {
                let summary = format!("every call across the peering ends at {end}");
                found.insert(Unknown::general(UnknownKind::Settings, &summary));
            }
            let is_lower = |limit: fn(&PeeringTerms) -> Option<u32>| {
                limit(&new).is_some_and(|new| limit(&old).is_none_or(|old| new < old))
            };
            let is_consumer = || {
                let mut exports = self.before.exports.iter();
                exports.any(|(it, to)| it.partition == *partition && to.peers.contains(peer))
            };
            if (is_lower(|it| it.max_rate) || is_lower(|it| it.max_connections)) && is_consumer() {
                let summary = "the lower limits reject a peer's calls whenever it exceeds them";
                found.insert(Unknown::general(UnknownKind::Requests, summary));
            }
            if new.hide_instances && !old.hide_instances && is_consumer() {
                let summary = "a peer cannot call hidden instances without a sidecar";
                found.insert(Unknown::general(UnknownKind::NoSidecar, summary));
            }
        }
        found
    }

    fn has_connected(&self, source: &FlowEnd) -> bool {
        let row = self.before.live_peering(&source.partition, &source.peer);
        let store = self.before.reader.store();
        row.is_some_and(|row| state::peering::has_ever_connected(store, &row.peering))
    }

    fn is_in_mesh(&self, end: &FlowEnd) -> bool {
        let reader = &self.before.reader;
        let FlowEnd { partition, service, peer } = end;
        if peer.is_local() {
            return service.name.is_wildcard() || is_mesh_service(reader, partition, service);
        }
        let scope = Scope::peer(partition, peer);
        !reader.query(&mesh_endpoints_query(scope, &service.namespace, &service.name)).is_empty()
    }

    fn has_instances(&self, end: &FlowEnd) -> bool {
        !end.peer.is_local()
            || !self.before.reader.exported_instances(&end.partition, &end.service).is_empty()
    }

    /// Returns the peers whose calls an export leads to `destination`.
    fn consumers(&mut self, destination: &FlowEnd) -> &BTreeSet<PeerName> {
        let before = self.before;
        let read = || {
            let service = service_in(&destination.partition, &destination.service);
            if !service.name.is_wildcard() {
                let id = ServiceId { tenancy: service.tenancy, name: service.name };
                return before.reader.consumer_peers(&id);
            }
            let own = before.exports.iter().filter(|(it, _)| it.partition == destination.partition);
            own.flat_map(|(_, consumers)| consumers.peers.iter().cloned()).collect()
        };
        self.consumers.entry(destination.clone()).or_insert_with(read)
    }

    fn has_undeclared_calls(&mut self, partition: &Str) -> bool {
        let reader = &self.before.reader;
        let is_undeclared = |instance: &CheckServiceNode| {
            let row = &*instance.service;
            let mode = || {
                let merged = merge_central_config(reader, row);
                merged.as_ref().unwrap_or(row).proxy.mode == ProxyMode::Transparent
            };
            row.connect.native || (row.kind == ServiceKind::ConnectProxy && mode())
        };
        let read = || {
            let scope = Scope::local(partition);
            let query = query::InstanceList { scope, namespace: ALL_NAMESPACES.into() };
            reader.query(&query).iter().any(is_undeclared)
        };
        *self.has_undeclared_calls.entry(partition.clone()).or_insert_with(read)
    }

    /// Returns the gaps of a local service, if it can have callers that declare no upstream here.
    fn gaps_of_any_caller(&mut self, service: &FlowEnd) -> Vec<Unknown> {
        let peers = self.consumers(service).clone();
        let has_callers =
            peers.into_iter().any(|peer| self.has_connected(&FlowEnd { peer, ..service.clone() }))
                || self.has_undeclared_calls(&service.partition);
        if has_callers && self.is_in_mesh(service) { self.gaps(service) } else { Vec::new() }
    }

    fn gaps(&mut self, destination: &FlowEnd) -> Vec<Unknown> {
        let Self { before, pairs, .. } = *self;
        let read = || {
            let FlowEnd { partition, service, peer } = destination;
            let sidecars = if peer.is_local() {
                before.reader.sidecars(partition, service)
            } else {
                Vec::new()
            };
            // Without sidecars of its own, any proxy of the partition may see the calls.
            let is_unreported = if sidecars.is_empty() {
                pairs.unreported.iter().any(|it| it.partition == *partition)
            } else {
                pairs.unreported.contains(destination)
                    || sidecars.iter().any(|it| it.service.kind.is_typical())
            };
            let mut gaps = Vec::new();
            if is_unreported {
                let summary = format!("not every proxy reports the calls to {destination}");
                let mut gap = Unknown::about(UnknownKind::NotReporting, destination, summary);
                gap.destination.take_if(|_| service.name.is_wildcard());
                gaps.push(gap);
            }
            if !pairs.is_complete {
                let summary = "the leader has less than an hour of call history";
                gaps.push(Unknown::general(UnknownKind::ShortHistory, summary));
            }
            gaps
        };
        self.gaps.entry(destination.clone()).or_insert_with(read).clone()
    }
}

/// Returns the top-level fields of an entry that are not empty.
fn fields_of(entry: Option<&ConfigEntry>) -> Map<String, Value> {
    let Some(Ok(Value::Object(mut fields))) = entry.map(serde_json::to_value) else {
        return Map::new();
    };
    fields.retain(|_, value| !is_empty(value));
    fields
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
    }
}
