//! A server applies its default intention to the queries of agents that do not know it.

use std::sync::Arc;

use mesh::{
    CallersQuery,
    DefaultPolicy::{Explicit, Implied},
    planner::PlanQuery,
    released::ReleasedPlanQuery,
};
use model::{Tenancy, Timestamp, intention::Service, peering::StoredPeering};
use serde_json::json;
use state::query::{LeaderView, Query};

use crate::{cluster::*, gateway_fixture::sidecar};

pub(crate) struct DenyingServer;

impl LeaderView for DenyingServer {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        row.clone()
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::clone(row)
    }

    fn denies_calls_by_default(&self) -> bool {
        true
    }
}

#[test]
fn only_an_explicit_policy_overrides_the_servers_denial() {
    let mut cluster = Cluster::new();
    cluster.register("node-1", &sidecar("db"), "passing");
    let reader = cluster.reader();
    for (default, expected) in [(Implied(true), Implied(false)), (Explicit(true), Explicit(true))] {
        let query = PlanQuery { default, ..plan_query("db-sidecar-proxy") };
        let plan = query.run(&reader, &DenyingServer).unwrap();
        let authorization = plan.listeners[0].filter_chains[0].authorization.as_ref().unwrap();
        assert_eq!(authorization.default, expected);
        let released = ReleasedPlanQuery(query).run(&reader, &DenyingServer).unwrap();
        assert_eq!(json!(released)["Inbound"]["Default"], json!(expected));
        let service = Service { name: "db".into(), tenancy: Tenancy::default() };
        let policy = CallersQuery { service, source: None }.run(&reader, &DenyingServer);
        let decision = policy.authorize("spiffe://home.consul/ns/default/dc/dc1/svc/web", default);
        assert_eq!(decision.allowed, expected.allows());
    }
}
