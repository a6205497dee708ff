//! Tests that every query and its result round-trip through msgpack.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    NodeName, PeerName, Scope, ServiceName, Str, Tenancy, Timestamp,
    intention::Service,
    mesh::discovery_chain::{ChainRequest, Overrides, ServiceId},
    peering::StoredPeering,
};
use serde::de::DeserializeOwned;
use state::{ExecuteRequest, Reader, ServiceQuery, Store, query::*};

use super::*;

/// A store with rows in nearly every table.
const SNAPSHOT: &[u8] =
    include_bytes!("../../../../../pure/state/tests/data/release-0.1/snapshot.msgpack");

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
    decode(&encode(value).unwrap()).unwrap()
}

struct RoundTripChecker {
    store: Store,
    variants: BTreeSet<String>,
}

impl RoundTripChecker {
    fn check<Q: RpcQuery>(&mut self, query: Q) -> Q {
        let request = query.erased().0.to_request();
        assert_eq!(round_trip(&request), request);
        let output = Query::run(&query, &Reader::new(&self.store), &NoStreams);
        let body = (ReceivedQuery::from(request.clone()).encode)(&output).unwrap();
        let decoded = query.erased().0.decoder()(&body).unwrap();
        assert_eq!(decoded.downcast_ref().ok(), Some(&output), "{query:?}");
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

fn check_catalog(checker: &mut RoundTripChecker) {
    let node = || NodeName::from("node-1");
    let web = || ServiceName::from("web");
    let nodes = checker.check(NodeList { scope: scope() });
    let names = checker.check(ServiceList { scope: scope(), namespace: default_name() });
    let services =
        checker.check(NodeServices { scope: scope(), namespace: default_name(), node: node() });
    let by_id = checker.check(NodeServicesByNameOrId {
        scope: scope(),
        namespace: default_name(),
        node: "5c9c".into(),
    });
    let checks =
        checker.check(NodeChecks { scope: scope(), namespace: default_name(), node: node() });
    let all = checker.check(InstanceList { scope: scope(), namespace: default_name() });
    let tags = vec!["v1".into()];
    let instances = checker.check(ServiceInstances(ServiceQuery {
        scope: scope(),
        namespace: default_name(),
        name: web(),
        connect: false,
        tags,
    }));
    let ingress = checker.check(IngressInstances { tenancy: tenancy(), service: web() });
    let gateway = checker.check(GatewayServices { tenancy: tenancy(), gateway: "in".into() });
    let gateways = checker.check(AllGatewayServices { partition: default_name() });
    let peerings = checker.check(PeeringList { partition: default_name() });
    let intentions = checker.check(IntentionList { tenancy: tenancy(), keep_groups: false });
    let kind = || Str::from("exported-services");
    let entry =
        checker.check(ConfigEntryGet { tenancy: tenancy(), kind: kind(), name: default_name() });
    let entries = checker.check(ConfigEntryList { tenancy: tenancy(), kind: kind() });
    let dump = checker.check(CatalogDump {
        partition: default_name(),
        peer: "".into(),
        namespace: default_name(),
        tables: CatalogTables::All,
    });
    checker.check(AwaitedNodes { partition: default_name() });
    checker.check(InstancesOfKind { scope: scope(), kind: "mesh-gateway".into() });
    checker.check(ImportedInstances {
        partition: default_name(),
        namespace: default_name(),
        peer: "beta".into(),
    });
    checker.check(AllImportedInstances { partition: default_name(), namespace: default_name() });
    checker.check(ServiceChecks { scope: scope(), namespace: default_name(), service: web() });
    checker.check(ChecksInState { scope: scope(), namespace: default_name(), state: "any".into() });
    checker.check(CatalogOverview { scope: scope(), namespace: default_name() });
    checker.check(CoordinateList { partition: default_name() });
    checker.check(NodeCoordinates { partition: default_name(), node: node() });
    let group = checker.check(GroupInstances {
        tenancy: tenancy(),
        group: "regions".into(),
        service: web(),
        connect: false,
        tags: Vec::new(),
    });
    checker.check(MergeCentralConfig(group));
    checker.check(MergeCentralConfig(instances));
    checker.check(MergeCentralConfig(ingress));
    checker.check(MergeCentralConfig(by_id));
    checker.check(vec![entries]);
    checker.check(vec![services.clone()]);
    checker.check((services, checks));
    checker.check((names.clone(), nodes));
    checker.check((names, peerings));
    checker.check((gateway.clone(), all));
    checker.check((gateway, intentions.clone()));
    checker.check((dump.clone(), gateways.clone()));
    checker.check(((intentions, entry.clone(), entry), (Some(gateways), None, dump)));
}

fn check_mesh(checker: &mut RoundTripChecker) {
    let peer = || PeerName::from("beta");
    checker.check(IntentionsTo { services: vec![Service::in_default_tenancy("web")] });
    checker.check(ExportedServices { partition: default_name() });
    checker.check(ExportedToPeer { partition: default_name(), peer: peer() });
    checker.check(ServiceExportList { tenancy: tenancy(), name: "".into(), is_exact: false });
    checker.check(PeeringGet { partition: default_name(), name: peer() });
    checker.check(PeerState { scope: Scope::peer("default", "beta") });
    checker.check(TrustBundleGet { partition: default_name(), peer: peer() });
    checker.check(ImportSources { partition: default_name() });
    checker.check(IntentionGet::ById { partition: default_name(), id: "1".into() });
    let nodes = BTreeSet::from(["node-1".into()]);
    checker.check(NodesByDistance { tenancy: tenancy(), from: "node-1".into(), nodes });
    checker.check(ImportQuotaGet);
    checker.check(ChangeList::default());
    checker.check(ConfigHistoryGet::default());
    checker.check(troubleshoot::changes::PathChanges {
        datacenter: "dc1".into(),
        source: None,
        destination: model::mesh::traffic::FlowEnd::new(&"east".into(), "default", "default", "db"),
        first_failure: Timestamp(1),
        suspects: troubleshoot::changes::Suspects::All,
    });
    checker.check(PeeringTermsGet { partition: default_name(), name: peer() });
    checker.check(PeerGroupGet { partition: default_name(), name: "group:shops".into() });
    checker.check(PeeringTermsList { partition: default_name() });
    checker.check(ExcludedHosts);
    checker.check(HostList { partition: default_name() });
    checker.check(JoinTokenList { partition: "default".into() });
    checker.check(CaRootsGet);
    checker.check(state::references::CheckConfiguration { partition: None });
    let missing =
        state::references::Reference::Peer { scope: Scope::peer("default", "x"), is_exact: true };
    checker.check(state::references::CheckReferences { references: vec![missing] });
    checker.check(state::references::PartitionExportList::ByConsumer(default_name()));
    checker.check(mesh::failover::StandbyQuery { datacenter: "dc1".into(), partition: None });
    checker.check(DeniedHosts { partition: default_name() });
    let agent_token = model::Secret::default();
    checker.check(OwnHostTokens { partition: default_name(), node: "node-1".into(), agent_token });
    checker.check(CaConfigurationGet);
    checker.check(VirtualAddressGet {
        scope: scope(),
        namespace: default_name(),
        service: "shop".into(),
    });
    let service = ServiceId { tenancy: tenancy(), name: "shop".into() };
    checker.check(ChainRequest {
        service,
        datacenter: "dc1".into(),
        overrides: Overrides::default(),
    });
    checker.check(mesh::CallersQuery { service: Service::in_default_tenancy("web"), source: None });
    let destination = Service::in_default_tenancy("web");
    checker.check(troubleshoot::destination::DestinationQuery {
        source: model::intention::Caller { peer: "".into(), service: destination.clone() },
        destination,
        port: None,
        datacenter: "dc1".into(),
        default: mesh::DefaultPolicy::Explicit(false),
    });
    let proxy = mesh::planner::ProxyRef::Registered {
        tenancy: tenancy(),
        node: "node-1".into(),
        id: "web-sidecar-proxy".into(),
    };
    let (datacenter, default) = ("dc1".into(), mesh::DefaultPolicy::Explicit(false));
    let plan = checker.check(mesh::planner::PlanQuery::new(proxy, datacenter, default));
    checker.check(mesh::released::ReleasedPlanQuery(plan));
    checker.check(mesh::plan::EndpointsQuery::Servers);
}

fn check_consul_agent_mesh(checker: &mut RoundTripChecker) {
    use mesh::consul_agent::*;
    let agent = Capabilities::default();
    let default = mesh::DefaultPolicy::Implied(false);
    checker.check(BoundGateways { name: None, agent });
    checker.check(CentralConfig(Default::default()));
    checker.check(DefaultDependentRules { agents: [("node".to_owned(), agent)].into() });
    checker.check(EnforcedIntentions {
        service: "web".into(),
        default,
        enforcer: Enforcer::Envoy(agent),
    });
    checker.check(MeshServices::Exported);
    checker.check(TrustBundles::MeshGateway("gateway".into()));
}

fn check_acls(checker: &mut RoundTripChecker) {
    let policies = checker.check(PolicyList { tenancy: tenancy() });
    let policy = checker.store.query(&policies).remove(0);
    checker.check(PolicyGet { tenancy: tenancy(), id: policy.id.clone() });
    checker.check(PolicyGetByName { tenancy: tenancy(), name: policy.name.clone() });
    let roles = checker.check(RoleList { tenancy: tenancy(), policy: "".into() });
    let role = checker.store.query(&roles).remove(0);
    checker.check(RoleGet { tenancy: tenancy(), id: role.id.clone() });
    checker.check(RoleGetByName { tenancy: tenancy(), name: role.name.clone() });
    let tokens = checker.check(TokenList { tenancy: tenancy(), filter: TokenFilter::default() });
    let token = checker.store.query(&tokens).remove(0);
    checker.check(TokenGet { tenancy: tenancy(), accessor: token.accessor_id.clone() });
    checker.check(TokenGetExpanded { tenancy: tenancy(), accessor: token.accessor_id.clone() });
    checker.check(TokenGetSelf { fingerprint: model::acl::fingerprint(token.secret_id.expose()) });
    checker.check(AuthMethodList { tenancy: tenancy() });
    checker.check(AuthMethodGet { tenancy: tenancy(), name: "people".into() });
    checker.check(BindingRuleList { tenancy: tenancy(), method: "".into() });
    checker.check(BindingRuleGet {
        tenancy: tenancy(),
        id: "3d2c1b0a-9f8e-4d7c-8b6a-5f4e3d2c1b0a".into(),
    });
}

fn check_remaining_queries(checker: &mut RoundTripChecker) {
    checker.check(KvGet { tenancy: tenancy(), key: "app/name".into() });
    checker.check(KvList { tenancy: tenancy(), prefix: "app/".into() });
    checker.check(KvListKeys { tenancy: tenancy(), prefix: "app/".into(), separator: "/".into() });
    checker.check(SessionGet {
        tenancy: tenancy(),
        id: "6d1f0b52-8c3e-4a17-9d40-5e6f7a8b9c0d".into(),
    });
    checker.check(SessionList { tenancy: tenancy() });
    checker.check(NodeSessions { tenancy: tenancy(), node: "node-1".into() });
    checker.check(PartitionGet { name: default_name() });
    checker.check(PartitionList);
    checker.check(PartitionUsageList { partition: default_name() });
    checker.check(NamespaceGet { tenancy: tenancy() });
    checker.check(NamespaceList { partition: default_name() });
    checker.check(AutopilotGet);
    checker.check(TrustedCasGet);
    checker.check(troubleshoot::pairs::TrafficQuery {
        partition: "default".into(),
        ..Default::default()
    });
    checker.check(troubleshoot::proxies::ProxyStatusQuery { tenancy: tenancy(), service: None });
    checker.check(PreparedQueryList { partition: default_name() });
    checker.check(PreparedQueryGet {
        partition: default_name(),
        id: "4f3e2d1c-0b9a-4887-9665-544332211000".into(),
    });
    let name = || Str::from("4f3e2d1c-0b9a-x887-9665-544332211000");
    checker.check(PreparedQueryResolve { partition: default_name(), name: name() });
    let execution = checker.check(ExecuteRequest {
        partition: default_name(),
        query: name(),
        limit: 1,
        connect: false,
        near: "".into(),
        agent: "node-1".into(),
        address: Some([10, 0, 0, 1].into()),
        seed: 7,
        tracks_all_targets: true,
        aliases: model::peering::DatacenterAliases::default(),
    });
    checker.check(execution.watch());
}

#[test]
fn every_query_and_its_result_round_trip_through_msgpack() {
    let store = Store::read_snapshot(SNAPSHOT).unwrap();
    let mut checker = RoundTripChecker { store, variants: BTreeSet::new() };
    check_catalog(&mut checker);
    check_mesh(&mut checker);
    check_consul_agent_mesh(&mut checker);
    check_acls(&mut checker);
    check_remaining_queries(&mut checker);
    let missing: Vec<_> =
        VARIANTS.iter().filter(|name| !checker.variants.contains(**name)).collect();
    assert!(missing.is_empty(), "add a sample of {missing:?}");
}

#[test]
fn a_response_to_another_query_is_rejected() {
    let body = encode(&ResponseRef::AutopilotGet(&None)).unwrap();
    assert!(AutopilotGet.decoder()(&body).is_ok());
    assert!(CaRootsGet.decoder()(&body).is_err());
}

#[test]
fn a_newer_query_names_the_release_that_added_it() {
    let error = |request: QueryRequest| request.unsupported_error().map(|it| it.to_string());
    assert_eq!(error(CaRootsGet.to_request()), None);
    assert_eq!(
        error(ImportQuotaGet.to_request()).unwrap(),
        "a server does not support import quotas; upgrade all servers to Proconsul 0.4.0 or later"
    );
    assert_eq!(
        error(DeniedHosts { partition: default_name() }.to_request()).unwrap(),
        "a server does not support the query DeniedHosts; upgrade all servers to Proconsul 0.5.0 \
         or later"
    );
}
