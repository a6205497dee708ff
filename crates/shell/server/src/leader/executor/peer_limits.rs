//! Rejects a peer's limits unless the proxies can enforce them. Only gossip tells the agents'
//! releases apart, so this runs before the terms are committed.
//!
//! Safety does not depend on it: a proxy that cannot enforce a limit is closed to the peer. The
//! check spares the operator that outage.

use model::{
    Scope, ServiceKind,
    member::{Member, MemberStatus, Members, tag},
    peering::PeeringTerms,
};
use state::{ApplyError, Reader, Store, exports::has_mesh_gateway, query::InstancesOfKind};

/// Checks terms that add a limit. All others pass, so that nothing can block a suspension.
pub(super) fn check(
    store: &Store,
    members: &Members,
    terms: &PeeringTerms,
) -> Result<(), ApplyError> {
    let reader = Reader::new(store);
    let stored = reader.peering_terms(&terms.partition, &terms.name);
    let [had_rate, had_connections] =
        stored.map_or([None; 2], |it| [it.max_rate, it.max_connections]).map(|it| it.is_some());
    let adds_limit = terms.max_rate.is_some() && !had_rate
        || terms.max_connections.is_some() && !had_connections;
    if !adds_limit {
        return Ok(());
    }
    if !has_mesh_gateway(&reader, &terms.partition) {
        return Err(ApplyError::PeeringTerms(
            "a mesh gateway enforces a peer's limits, and none is registered; run one first".into(),
        ));
    }
    let outdated: Vec<&Member> = members
        .values()
        .map(|member| &**member)
        .filter(|it| it.status != MemberStatus::Left && it.partition() == &*terms.partition)
        .filter(|it| it.server_address().is_none() && it.tag(tag::TERMS).is_none())
        .collect();
    for kind in
        [ServiceKind::MeshGateway, ServiceKind::TerminatingGateway, ServiceKind::ConnectProxy]
    {
        // The other proxies of Consul's agents keep working, without checking the server name.
        let matters = |it: &Member| kind == ServiceKind::MeshGateway || it.is_proconsul();
        let query = InstancesOfKind { scope: Scope::local(&terms.partition), kind: kind.clone() };
        for proxy in reader.query_unfiltered(&query) {
            let node = &proxy.node.node;
            if outdated.iter().any(|member| matters(member) && node.matches(&member.name)) {
                return Err(ApplyError::PeeringTerms(format!(
                    "the agent of node {node} cannot enforce a peer's limits for its proxy {}; \
                     upgrade it to this version of Proconsul first",
                    proxy.service.id
                )));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::Arc};

    use serde_json::{Value, json};
    use state::{Envelope, FORMAT, Reply, RequestId};

    use super::*;

    fn apply(store: &mut Store, command: Value) {
        let index = store.index() + 1;
        let command = serde_json::from_value(command).unwrap();
        let envelope =
            Envelope { format: FORMAT, now: index, request_id: RequestId(index, 7), command };
        let reply = store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    fn members(node: &str, tags: &[(&str, &str)]) -> Members {
        let member = Member {
            name: node.into(),
            address: ([10, 0, 0, 1], 8301).into(),
            tags: tags.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect(),
            status: MemberStatus::Alive,
            versions: [0; 6],
        };
        Arc::new(BTreeMap::from([(node.into(), Arc::new(member))]))
    }

    #[test]
    fn new_limit_needs_a_gateway_and_agents_that_enforce_it() {
        let mut store = Store::default();
        apply(&mut store, json!({"RaiseApplyVersion": {"version": state::APPLY_VERSION}}));
        let unlimited = PeeringTerms::new("default".into(), "west".into());
        let limited = PeeringTerms { max_rate: Some(5), ..unlimited.clone() };
        assert!(check(&store, &Members::default(), &unlimited).is_ok());
        assert!(check(&store, &Members::default(), &limited).is_err());

        for (node, kind, destination) in
            [("edge", "mesh-gateway", ""), ("app", "connect-proxy", "db")]
        {
            let proxy = json!({"DestinationServiceName": destination});
            apply(
                &mut store,
                json!({"Register": {
                    "scope": {"partition": "default", "peer": ""},
                    "node": {"Node": node, "Address": "10.0.0.1", "Datacenter": "dc1"},
                    "service": {"ID": "p", "Service": kind, "Kind": kind, "Port": 1, "Proxy": proxy},
                    "skip_node_update": false, "checks": [],
                }}),
            );
        }
        let ours = (tag::IMPLEMENTATION, model::member::IMPLEMENTATION);
        for (node, tags, is_accepted) in [
            ("Edge", vec![], false),
            ("edge", vec![ours], false),
            ("edge", vec![ours, (tag::TERMS, "1")], true),
            ("edge", vec![ours, (tag::RPC_PORT, "8300")], true),
            ("app", vec![], true),
            ("app", vec![ours], false),
            ("other", vec![ours], true),
        ] {
            let result = check(&store, &members(node, &tags), &limited);
            assert_eq!(result.is_ok(), is_accepted, "{node} {tags:?}");
        }

        apply(&mut store, json!({"PeeringTermsPut": {"terms": limited, "cas": null}}));
        let suspended = PeeringTerms { suspended: true, ..limited };
        assert!(check(&store, &members("edge", &[]), &suspended).is_ok());
    }
}
