//! Finds the pairs that had calls until a change in this cluster ended them.
//!
//! Such calls often fail before they reach a proxy here, so the latest reported ones all succeeded.
//! The history says that a pair worked, and the present configuration that it no longer can. The
//! record of changes has no part in this, and the finding ends as soon as the calls are allowed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mesh::{Rule, rules_for};
use model::{
    PeerName, PeeringState, Scope, Str, Tenancy, Timestamp,
    acl::{Access::Read, Permission, Resource},
    config_entry::{EntryKind, ExportedServices, ServiceIntentions},
    mesh::{
        discovery_chain::ServiceId,
        history::KnownPair,
        traffic::{FAILURE_RETENTION, FlowEnd},
    },
};
use state::{
    Reader, ServiceQuery,
    exports::is_mesh_service,
    query::{LeaderView, PeeringGet},
};

use super::{PairFlows, PairPort, TrafficQuery, Verdict, flows::Targets, verdict::is_denied};
use crate::{
    authorization,
    call::{PathFacts, StoredPaths},
    changes::undo_advice,
    destination::{Subject, caller_of, service_in},
    health::mesh_endpoints_query,
    observed::{may_read, may_read_history},
    ports::Offered,
    report::{Code, Finding, Group, Status},
};

const EXPIRY: &str = "This warning ends 15 minutes after the last call.";

#[derive(Debug)]
pub(super) struct Ended {
    pub(super) finding: Finding,
    pub(super) is_http: bool,
    pub(super) last_call_age: Duration,
}

/// The part of this cluster's configuration that stops a pair's calls.
#[derive(Debug)]
enum Barrier {
    NoPeering(PeerName),
    Terms(Box<Finding>),
    /// The name that the source calls is not exported to its peer.
    NoExport(FlowEnd),
    /// The service does not offer this port to peers.
    NoPort(FlowEnd, Str),
    /// The intentions of every target deny the calls. This is the first target.
    Intentions(FlowEnd),
}

/// Returns the ended pairs that `query` selects and the caller may read. It omits those whose
/// `verdicts` have a finding of their own.
pub(super) fn read(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    query: &TrafficQuery,
    (all, verdicts): (&PairFlows, &[Verdict<'_>]),
) -> BTreeMap<PairPort, Ended> {
    let verdicts: BTreeMap<_, &Verdict<'_>> =
        verdicts.iter().map(|it| ((it.pair.clone(), it.port.clone()), it)).collect();
    let store = Reader::new(reader.store());
    let mut barriers = Barriers::new(&store, leader, &query.datacenter);
    let sees_history = may_read_history(reader, &query.partition);
    let mut found = BTreeMap::new();
    for known in leader.known_pairs(&query.partition) {
        let pair = (Some(known.source.clone()), Some(known.destination.clone()));
        if !query.selects(&pair) {
            continue;
        }
        let key = (pair, known.port.clone());
        let seen = verdicts.get(&key).map(|it| &it.assessment);
        // The reports are more recent than the history.
        let succeeded = seen.filter(|it| it.latest.failed() == 0).and_then(|it| it.last_call_age);
        let last_call_age = succeeded.map_or(known.success_age, |age| age.min(known.success_age));
        if last_call_age >= FAILURE_RETENTION
            || seen
                .is_some_and(|it| it.status() != Status::Ok || (it.is_now() && succeeded.is_some()))
        {
            continue;
        }
        let was_denied = all.of(&key.0).any(|(_, it)| it.key.source.is_some() && is_denied(it));
        let Some(barrier) = barriers.find(&known, was_denied) else { continue };
        if !(sees_history
            && may_read(reader, &known.source)
            && may_read(reader, &known.destination))
        {
            reader.mark_filtered(true);
            continue;
        }
        let age = i64::try_from(last_call_age.as_nanos()).unwrap_or(i64::MAX);
        let finding = barrier
            .describe(reader, &query.partition)
            .effect("No call has succeeded.")
            .since(Timestamp(leader.now().0.saturating_sub(age).max(0)));
        found.insert(key, Ended { finding, is_http: known.is_http, last_call_age });
    }
    found
}

/// Evaluates the configuration without ACLs, and reads each service's part of it once.
struct Barriers<'a, 's> {
    store: &'a Reader<'s>,
    leader: &'a dyn LeaderView,
    datacenter: &'a Str,
    paths: StoredPaths,
    /// The case-folded peers that may connect to each service.
    consumers: BTreeMap<FlowEnd, BTreeSet<PeerName>>,
    targets: BTreeMap<FlowEnd, BTreeSet<FlowEnd>>,
    /// `None` for a name that is not in the mesh, to which no intention applies.
    rules: BTreeMap<FlowEnd, Option<Vec<Rule>>>,
}

impl<'a, 's> Barriers<'a, 's> {
    fn new(store: &'a Reader<'s>, leader: &'a dyn LeaderView, datacenter: &'a Str) -> Self {
        Self {
            store,
            leader,
            datacenter,
            paths: StoredPaths::default(),
            consumers: BTreeMap::new(),
            targets: BTreeMap::new(),
            rules: BTreeMap::new(),
        }
    }

    /// `was_denied` is set if a proxy has denied the pair's latest calls.
    fn find(&mut self, pair: &KnownPair, was_denied: bool) -> Option<Barrier> {
        let KnownPair { source, destination, port, called, .. } = pair;
        let called = called.clone().map(|service| FlowEnd { service, ..destination.clone() });
        if source.peer.is_local() {
            let targets = self.targets(&called?, port.as_ref());
            // The pair has ended only if no target remains.
            let each = targets.iter().map(|target| match self.at_peering(source, target) {
                Ok(()) => self.at_intentions(source, target, was_denied),
                Err(barrier) => barrier,
            });
            let first = each.collect::<Option<Vec<_>>>()?.into_iter().next();
            first.filter(|_| self.is_registered(source))
        } else if let Err(barrier) = self.at_peering(source, destination) {
            barrier
        } else {
            let called = called?;
            if !self.is_exported(&called, &source.peer) {
                return Some(Barrier::NoExport(called));
            }
            if let Some(port) = port.as_ref().filter(|it| self.withholds(&called, it)) {
                return Some(Barrier::NoPort(called, port.clone()));
            }
            // Without a mesh gateway, a peer's calls bypass the discovery chain.
            let mut targets = self.targets(&called, port.as_ref());
            targets.insert(destination.clone());
            let each = targets.iter().map(|it| self.at_intentions(source, it, was_denied));
            each.collect::<Option<Vec<_>>>()?.into_iter().next()
        }
    }

    /// Fails if the call does not pass its peering, with the cause if that is a decision of this
    /// cluster. The other causes have findings of their own, and also withdraw the exports.
    fn at_peering(&mut self, source: &FlowEnd, target: &FlowEnd) -> Result<(), Option<Barrier>> {
        let Some(far) = [source, target].into_iter().find(|end| !end.peer.is_local()) else {
            return Ok(());
        };
        let query = PeeringGet { partition: target.partition.clone(), name: far.peer.clone() };
        let row = self.store.query_unfiltered(&query);
        if row.is_none_or(|it| it.peering.state == PeeringState::Deleting) {
            return Err(Some(Barrier::NoPeering(far.peer.clone())));
        }
        let facts = PathFacts { has_instances: true, ..PathFacts::default() };
        let call = Subject::between(source, target);
        let mut hops = self.paths.causes(self.store, self.leader, &call, facts);
        let Some(hop) = hops.pop().filter(Finding::is_broken) else { return Ok(()) };
        let is_own_term = hop.remedy.peer.is_empty() && hop.code.group() == Group::Terms;
        Err(is_own_term.then(|| Barrier::Terms(Box::new(hop))))
    }

    /// The default policy is a setting of each agent. Unless the servers deny by default, only a
    /// denied call shows that it denies.
    fn at_intentions(
        &mut self,
        source: &FlowEnd,
        target: &FlowEnd,
        was_denied: bool,
    ) -> Option<Barrier> {
        let FlowEnd { partition, service, peer } = target;
        let rules = self.rules.entry(target.clone()).or_insert_with(|| {
            (peer.is_local() && is_mesh_service(self.store, partition, service))
                .then(|| rules_for(self.store, &service_in(partition, service)))
        });
        let caller = caller_of(source);
        let rule = rules.as_ref()?.iter().find(|rule| rule.matches_caller(&caller));
        let allows_by_default = !(was_denied || self.leader.denies_calls_by_default());
        let is_admitted = authorization::Verdict::of(rule).admits(allows_by_default);
        (!is_admitted).then(|| Barrier::Intentions(target.clone()))
    }

    fn is_exported(&mut self, end: &FlowEnd, peer: &PeerName) -> bool {
        let consumers = self.consumers.entry(end.clone()).or_insert_with(|| {
            let service = service_in(&end.partition, &end.service);
            let id = ServiceId { tenancy: service.tenancy, name: service.name };
            self.store.consumer_peers(&id).into_iter().map(|it| it.folded()).collect()
        });
        consumers.contains(peer)
    }

    /// A service without sidecars has findings of its own.
    fn withholds(&self, FlowEnd { partition, service, .. }: &FlowEnd, port: &str) -> bool {
        self.store.has_proxy(partition, service)
            && !Offered::to_peers(self.store, partition, service, port).contains(port)
    }

    fn targets(&mut self, called: &FlowEnd, port: Option<&Str>) -> BTreeSet<FlowEnd> {
        if port.is_some() {
            return [called.clone()].into();
        }
        let read = || {
            let chain = Targets::read(self.store, called, self.datacenter);
            chain.map_or_else(|| [called.clone()].into(), |it| it.in_use)
        };
        self.targets.entry(called.clone()).or_insert_with(read).clone()
    }

    /// A caller that has gone has ended its calls itself.
    fn is_registered(&self, FlowEnd { partition, service, .. }: &FlowEnd) -> bool {
        let query =
            mesh_endpoints_query(Scope::local(partition), &service.namespace, &service.name);
        self.store.has_proxy(partition, service)
            || !self.store.query_unfiltered(&ServiceQuery { connect: false, ..query }).is_empty()
    }
}

impl Barrier {
    /// Omits the source from the summary, so that `doctor` has one finding for all callers.
    fn describe(self, reader: &Reader<'_>, partition: &Str) -> Finding {
        let ended =
            |cause: &str| Finding::new(Code::TrafficEnded, format!("calls have ended: {cause}"));
        let tenancy = Tenancy::of_partition(partition);
        let lacks = |resource| {
            reader.missing_permission(&Permission::unnamed(resource, Read, &tenancy)).is_some()
        };
        let is_hidden = match &self {
            Self::NoPeering(_) | Self::Terms(_) => lacks(Resource::Peering),
            Self::NoExport(end) | Self::NoPort(end, _) => {
                lacks(Resource::Mesh) || !may_read(reader, end)
            }
            Self::Intentions(end) => !may_read(reader, end),
        };
        if is_hidden {
            return ended("this cluster no longer allows them").evidence("ACLs hide the cause.");
        }
        match self {
            Self::NoPeering(peer) => {
                ended(&format!("the peering with {peer} was deleted")).fix(format!(
                    "Peer again with `consul peering generate-token` and `establish`. {EXPIRY}"
                ))
            }
            Self::Terms(hop) => {
                let summary = ended(&hop.summary).summary;
                hop.restated(Code::TrafficEnded, summary).with_status(Status::Warning)
            }
            Self::NoExport(end) => {
                let undo = undo_advice(&tenancy, ExportedServices::KIND, partition);
                ended(&format!("{end} is no longer exported to their peer"))
                    .fix(format!("{undo} {EXPIRY}"))
            }
            Self::NoPort(end, port) => {
                ended(&format!("{end} no longer offers port {port} to peers")).fix(format!(
                    "`consul troubleshoot call -port {port}` for this pair says why. {EXPIRY}"
                ))
            }
            Self::Intentions(end) => {
                let service = service_in(&end.partition, &end.service);
                let undo = undo_advice(&service.tenancy, ServiceIntentions::KIND, &service.name);
                ended(&format!("the intentions of {end} no longer allow them"))
                    .fix(format!("{undo} {EXPIRY}"))
            }
        }
    }
}
