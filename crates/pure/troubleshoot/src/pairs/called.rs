//! Finds the name that a pair's source calls.
//!
//! A pair that only its destination's sidecar reports may end at a target of another service's
//! discovery chain. Once that chain changes, the target needs neither an export nor an intention,
//! and the calls continue elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    QualifiedName,
    mesh::traffic::{Flow, FlowEnd},
};
use state::Reader;

use super::{Pair, PairFlows, flows::Targets};
use crate::traffic::Hop;

#[derive(Debug)]
pub struct CalledNames<'f> {
    all: &'f PairFlows,
    /// The local services whose own proxies report calls, and so name what they call.
    callers: BTreeSet<&'f FlowEnd>,
    /// For each local service that the mesh gateways' calls reach, the name that they route there.
    exported: BTreeMap<FlowEnd, &'f FlowEnd>,
}

impl<'f> CalledNames<'f> {
    pub fn read(reader: &Reader<'_>, all: &'f PairFlows) -> Self {
        let seen_at = |wanted: Hop| {
            let pairs = all.flows.iter();
            let is_seen = move |(hop, flow): &(Hop, Flow)| {
                *hop == wanted && (wanted == Hop::Source || flow.key.port.is_none())
            };
            pairs.filter(move |it| it.1.iter().any(is_seen)).map(|it| it.0)
        };
        let routed = seen_at(Hop::Gateway).filter_map(|pair| pair.1.as_ref());
        let routed: BTreeSet<&FlowEnd> = routed.filter(|it| it.peer.is_local()).collect();
        let mut exported = BTreeMap::new();
        for &name in &routed {
            let targets = Targets::read(reader, name, &all.datacenter).unwrap_or_default();
            exported.extend(targets.with_failover.into_iter().map(|target| (target, name)));
        }
        exported.extend(routed.into_iter().map(|name| (name.clone(), name)));
        let callers = seen_at(Hop::Source).filter_map(|pair| pair.0.as_ref()).collect();
        Self { all, callers, exported }
    }

    /// See [`model::mesh::history::KnownPair::called`].
    pub fn of(&self, pair: &Pair, port: Option<&str>) -> Option<QualifiedName> {
        let (Some(source), Some(destination)) = pair else { return None };
        let mut flows = self.all.flows.get(pair).into_iter().flatten();
        let called = if port.is_some()
            || flows.any(|(hop, flow)| *hop < Hop::Destination && flow.key.port.is_none())
        {
            destination
        } else if source.peer.is_local() {
            Some(destination).filter(|_| !self.callers.contains(source))?
        } else if self.exported.is_empty() {
            // Only a mesh gateway applies a discovery chain to a peer's calls.
            destination
        } else {
            self.exported.get(destination)?
        };
        Some(called.service.clone())
    }
}
