//! The parts of a proxy's configuration that are not in its plan, or that are derived from it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mesh::plan::{Discovery, Endpoints, EndpointsQuery, Identity, Leaf, Plan, Update};
use model::Str;

#[derive(Debug, Default)]
pub(super) struct Inputs {
    pub(super) endpoints: BTreeMap<EndpointsQuery, Arc<Endpoints>>,
    /// Leaf certificates, without those that could not be obtained. `None` stands for a certificate
    /// that only Envoy has, from an earlier stream.
    pub(super) leaves: BTreeMap<Identity, Option<Arc<Leaf>>>,
    /// The members of failover clusters whose calls a later member is known to be able to take.
    pub(super) with_fallback: BTreeSet<Str>,
    /// The queries whose health `with_fallback` depends on.
    fallback_queries: BTreeSet<EndpointsQuery>,
    pub(super) denies_all: bool,
}

impl Inputs {
    /// Returns `true` if the update also affects resources that do not use its parts: a leaf
    /// certificate appeared or disappeared, or a failover target became usable or unusable.
    pub(super) fn merge(&mut self, update: &Update) -> bool {
        let mut affects_others = false;
        for (query, endpoints) in &update.endpoints {
            let was_healthy = self.is_healthy(query);
            self.endpoints.insert(query.clone(), Arc::clone(endpoints));
            affects_others |=
                self.fallback_queries.contains(query) && was_healthy != self.is_healthy(query);
        }
        for (identity, leaf) in &update.leaves {
            affects_others |= match leaf {
                Some(leaf) => {
                    self.leaves.insert(identity.clone(), Some(Arc::clone(leaf))).is_none()
                }
                None => self.leaves.remove(identity).is_some(),
            };
        }
        affects_others
    }

    /// Derives [`Self::with_fallback`] from the plan and the current endpoints.
    pub(super) fn find_fallbacks(&mut self, plan: &Plan) {
        self.with_fallback.clear();
        self.fallback_queries.clear();
        for cluster in plan.clusters.values() {
            let Discovery::Failover(members) = &cluster.discovery else { continue };
            let mut has_fallback = false;
            for (earlier, name) in members.iter().zip(members.iter().skip(1)).rev() {
                let member = plan.clusters.get(name).filter(|member| !member.is_last_resort);
                has_fallback |= match member.map(|member| &member.discovery) {
                    Some(Discovery::Query(query)) => {
                        self.fallback_queries.insert(query.clone());
                        self.is_healthy(query)
                    }
                    Some(Discovery::Static(fixed)) => fixed.endpoints.healthy_count() > 0,
                    _ => false,
                };
                if has_fallback {
                    self.with_fallback.insert(earlier.clone());
                }
            }
        }
    }

    fn is_healthy(&self, query: &EndpointsQuery) -> bool {
        self.endpoints.get(query).is_some_and(|found| found.endpoints.healthy_count() > 0)
    }
}
