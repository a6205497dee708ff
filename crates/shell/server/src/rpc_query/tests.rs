//! Tests that every query and its result round-trip through msgpack.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    Scope, Str, Tenancy, Timestamp,
    intention::Service,
    mesh::discovery_chain::{ChainRequest, Overrides, ServiceId},
    peering::StoredPeering,
};
use serde::de::DeserializeOwned;
use state::{ExecuteRequest, Reader, ServiceQuery, Store, query::*};

use super::*;

/// A store with rows in nearly every table.
const SNAPSHOT: &[u8] =
    include_bytes!("../../../../pure/state/tests/data/release-0.1/snapshot.msgpack");

struct NoStreams;

impl LeaderView for NoStreams {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        row.clone()
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::clone(row)
    }
}

fn round_trip<T: Serialize + DeserializeOwned>(value: &T) -> T {
    rmp_serde::from_slice(&rmp_serde::to_vec_named(value).unwrap()).unwrap()
}

struct RoundTripChecker {
    store: Store,
    variants: BTreeSet<String>,
}

impl RoundTripChecker {
    fn check<Q: RpcQuery>(&mut self, query: Q) -> Q {
        let request: QueryRequest = query.clone().into();
        assert_eq!(round_trip(&request), request);
        let output = query.run(&Reader::new(&self.store), &NoStreams);
        let response = round_trip(&Q::into_response(output.clone()));
        assert_eq!(Q::from_response(response), Some(output), "{query:?}");
        self.variants.extend(format!("{request:?}").split('(').next().map(str::to_owned));
        query
    }
}

fn tenancy() -> Tenancy {
    Tenancy::default()
}

fn scope() -> Scope {
    Scope::default()
}

fn default_name() -> Str {
    "default".into()
}

fn check_catalog(c: &mut RoundTripChecker) {
    let (node, web) = (|| Str::from("node-1"), || Str::from("web"));
    let nodes = c.check(NodeList { scope: scope() });
    let names = c.check(ServiceList { scope: scope(), namespace: default_name() });
    let services =
        c.check(NodeServices { scope: scope(), namespace: default_name(), node: node() });
    let by_id = c.check(NodeServicesByNameOrId {
        scope: scope(),
        namespace: default_name(),
        node: "5c9c".into(),
    });
    let checks = c.check(NodeChecks { scope: scope(), namespace: default_name(), node: node() });
    let all = c.check(InstanceList { scope: scope(), namespace: default_name() });
    let tags = vec!["v1".into()];
    let instances = c.check(ServiceQuery {
        scope: scope(),
        namespace: default_name(),
        name: web(),
        connect: false,
        tags,
    });
    let ingress = c.check(IngressInstances { tenancy: tenancy(), service: web() });
    let gateway = c.check(GatewayServices { tenancy: tenancy(), gateway: "in".into() });
    let gateways = c.check(AllGatewayServices { partition: default_name() });
    let peerings = c.check(PeeringList { partition: default_name() });
    let intentions = c.check(IntentionList { tenancy: tenancy() });
    let kind = || Str::from("exported-services");
    let entry = c.check(ConfigEntryGet { tenancy: tenancy(), kind: kind(), name: default_name() });
    let entries = c.check(ConfigEntryList { tenancy: tenancy(), kind: kind() });
    let dump = c.check(CatalogDump {
        partition: default_name(),
        peer: "".into(),
        namespace: default_name(),
        tables: CatalogTables::All,
    });
    c.check(AwaitedNodes { partition: default_name() });
    c.check(InstancesOfKind { scope: scope(), kind: "mesh-gateway".into() });
    c.check(ImportedInstances {
        partition: default_name(),
        namespace: default_name(),
        peer: "beta".into(),
    });
    c.check(AllImportedInstances { partition: default_name(), namespace: default_name() });
    c.check(ServiceChecks { scope: scope(), namespace: default_name(), service: web() });
    c.check(ChecksInState { scope: scope(), namespace: default_name(), state: "any".into() });
    c.check(CatalogOverview { scope: scope(), namespace: default_name() });
    c.check(CoordinateList { partition: default_name() });
    c.check(NodeCoordinates { partition: default_name(), node: node() });
    c.check(MergeCentralConfig(instances));
    c.check(MergeCentralConfig(ingress));
    c.check(MergeCentralConfig(by_id));
    c.check(vec![entries]);
    c.check(vec![services.clone()]);
    c.check((services, checks));
    c.check((names.clone(), nodes));
    c.check((names, peerings));
    c.check((gateway.clone(), all));
    c.check((gateway, intentions.clone()));
    c.check((dump.clone(), gateways.clone()));
    c.check(((intentions, entry.clone(), entry), (Some(gateways), None, dump)));
}

fn check_mesh(c: &mut RoundTripChecker) {
    let peer = || Str::from("beta");
    c.check(IntentionsTo { services: vec![Service::in_default_tenancy("web")] });
    c.check(ExportedServices { partition: default_name() });
    c.check(ExportedToPeer { partition: default_name(), peer: peer() });
    c.check(ServiceExportList { tenancy: tenancy(), name: "".into(), is_exact: false });
    c.check(PeeringGet { partition: default_name(), name: peer() });
    c.check(PeerState { scope: Scope::peer("default", "beta") });
    c.check(TrustBundleGet { partition: default_name(), peer: peer() });
    c.check(CaRootsGet);
    c.check(CaConfigurationGet);
    c.check(VirtualAddressGet {
        scope: scope(),
        namespace: default_name(),
        service: "shop".into(),
    });
    let service = ServiceId { tenancy: tenancy(), name: "shop".into() };
    c.check(ChainRequest { service, datacenter: "dc1".into(), overrides: Overrides::default() });
    c.check(mesh::CallersQuery { service: Service::in_default_tenancy("web") });
    let proxy = mesh::ProxyRef::Registered {
        tenancy: tenancy(),
        node: "node-1".into(),
        id: "web-sidecar-proxy".into(),
    };
    c.check(mesh::PlanQuery { proxy, default: mesh::DefaultPolicy::Explicit(false) });
}

fn check_acls(c: &mut RoundTripChecker) {
    let policies = c.check(PolicyList { tenancy: tenancy() });
    let policy = c.store.query(&policies).remove(0);
    c.check(PolicyGet { tenancy: tenancy(), id: policy.id.clone() });
    c.check(PolicyGetByName { tenancy: tenancy(), name: policy.name.clone() });
    let roles = c.check(RoleList { tenancy: tenancy(), policy: "".into() });
    let role = c.store.query(&roles).remove(0);
    c.check(RoleGet { tenancy: tenancy(), id: role.id.clone() });
    c.check(RoleGetByName { tenancy: tenancy(), name: role.name.clone() });
    let tokens = c.check(TokenList { tenancy: tenancy(), filter: TokenFilter::default() });
    let token = c.store.query(&tokens).remove(0);
    c.check(TokenGet { tenancy: tenancy(), accessor: token.accessor_id.clone() });
    c.check(TokenGetExpanded { tenancy: tenancy(), accessor: token.accessor_id.clone() });
    c.check(TokenGetSelf { fingerprint: model::acl::fingerprint(token.secret_id.expose()) });
    c.check(AuthMethodList { tenancy: tenancy() });
    c.check(AuthMethodGet { tenancy: tenancy(), name: "people".into() });
    c.check(BindingRuleList { tenancy: tenancy(), method: "".into() });
    c.check(BindingRuleGet {
        tenancy: tenancy(),
        id: "3d2c1b0a-9f8e-4d7c-8b6a-5f4e3d2c1b0a".into(),
    });
}

fn check_remaining_queries(c: &mut RoundTripChecker) {
    c.check(KvGet { tenancy: tenancy(), key: "app/name".into() });
    c.check(KvList { tenancy: tenancy(), prefix: "app/".into() });
    c.check(KvListKeys { tenancy: tenancy(), prefix: "app/".into(), separator: "/".into() });
    c.check(SessionGet { tenancy: tenancy(), id: "6d1f0b52-8c3e-4a17-9d40-5e6f7a8b9c0d".into() });
    c.check(SessionList { tenancy: tenancy() });
    c.check(NodeSessions { tenancy: tenancy(), node: "node-1".into() });
    c.check(PartitionGet { name: default_name() });
    c.check(PartitionList);
    c.check(NamespaceGet { tenancy: tenancy() });
    c.check(NamespaceList { partition: default_name() });
    c.check(AutopilotGet);
    c.check(PreparedQueryList { partition: default_name() });
    c.check(PreparedQueryGet {
        partition: default_name(),
        id: "4f3e2d1c-0b9a-4887-9665-544332211000".into(),
    });
    let name = || Str::from("4f3e2d1c-0b9a-x887-9665-544332211000");
    c.check(PreparedQueryResolve { partition: default_name(), name: name() });
    c.check(ExecuteRequest {
        partition: default_name(),
        query: name(),
        limit: 1,
        connect: false,
        near: "".into(),
        agent: "node-1".into(),
        address: Some([10, 0, 0, 1].into()),
        seed: 7,
    });
}

#[test]
fn every_query_and_its_result_round_trip_through_msgpack() {
    let store = Store::read_snapshot(SNAPSHOT).unwrap();
    let mut checker = RoundTripChecker { store, variants: BTreeSet::new() };
    check_catalog(&mut checker);
    check_mesh(&mut checker);
    check_acls(&mut checker);
    check_remaining_queries(&mut checker);
    let missing: Vec<_> =
        VARIANTS.iter().filter(|name| !checker.variants.contains(**name)).collect();
    assert!(missing.is_empty(), "add a sample of {missing:?}");
}

#[test]
fn a_response_to_another_query_is_rejected() {
    assert_eq!(CaRootsGet::from_response(AutopilotGet::into_response(None)), None);
}
