//! The facts of one service: its instances, who sees it, and who may call it.

use std::collections::BTreeSet;

use model::{
    CheckServiceNode, Str,
    intention::{Service as Called, sorted, unsorted},
};
use serde::{Deserialize, Serialize};
use state::{Answer, Query, Reader, ServiceQuery};

use super::{Rule, catalog::consumers, entries::intentions};
use crate::place::Place;

/// A service of this cluster or of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Its name.
    pub name: Str,
    /// Each with its node and its checks.
    pub instances: Vec<CheckServiceNode>,
    /// The peers that see it.
    pub exported_to: BTreeSet<Str>,
    /// Who may call it, the rule that decides first; of an imported service that is decided at its
    /// own cluster.
    pub rules: Vec<Rule>,
}

impl Service {
    pub(super) fn read(reader: &Reader<'_>, place: &Place, name: &Str) -> Option<Self> {
        let query = Query::Service(ServiceQuery {
            scope: place.scope(),
            namespace: place.tenancy.namespace.clone(),
            name: name.clone(),
            connect: false,
            tags: Vec::new(),
        });
        let Answer::Instances(instances) = reader.answer(&query) else { return None };
        let exported_to = match place.peer.is_empty() {
            true => consumers(reader, &place.tenancy).remove(name).unwrap_or_default(),
            false => BTreeSet::new(),
        };
        let rules = if place.peer.is_empty() { rules(reader, place, name) } else { Vec::new() };
        let is_known = !(instances.is_empty() && exported_to.is_empty() && rules.is_empty());
        let name = instances.first().map_or(name, |instance| &instance.service.service).clone();
        is_known.then_some(Self { name, instances, exported_to, rules })
    }
}

fn rules(reader: &Reader<'_>, place: &Place, name: &Str) -> Vec<Rule> {
    let entries = intentions(reader, place);
    let called = Called { name: name.clone(), tenancy: place.tenancy.clone() };
    let all = unsorted(entries.iter().map(|entry| &**entry));
    sorted(all.filter(|one| one.is_to(&called))).iter().map(Rule::new).collect()
}
