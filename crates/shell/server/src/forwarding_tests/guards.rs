//! Tests that a token for one service can neither act under another's name nor attract its calls.

use mesh::{
    plan::{EndpointsQuery, Identity},
    planner::{PlanQuery, ProxyRef},
};
use model::{
    NodeService, Scope, TxnOperation,
    acl::{Policy, Token},
    intention::Service,
    txn::CatalogVerb,
};
use raft::rt;
use state::{AclCommand, CatalogWrite, Reader, exports::has_mesh_gateway};

use super::*;
use crate::SetToken;

const NO_PORTS: [u16; 0] = [];

/// Returns a caller with write access to one service and its intentions, and with further rules.
async fn owner_of(cluster: &TestCluster, service: &str, rules: &str) -> Caller {
    let leader = cluster.leader().await;
    let id = crate::replica::uuid_from_request(rt::request_id());
    let rules =
        format!(r#"service "{service}" {{ policy = "write" intentions = "write" }} {rules}"#);
    let policy = Policy {
        id: id.clone(),
        name: id.clone(),
        rules: rules.into(),
        ..Policy::new(&Tenancy::default())
    };
    let command = Command::Acl(AclCommand::PolicyPut { policy, create: true });
    cluster.replica(leader).command(command).await.unwrap();
    let mut token = Token::new(&Tenancy::default(), "".into(), Secret::default());
    token.grants.policies.push(from_json(json!({"ID": id})));
    let token = cluster.client(leader).operate(&root(), SetToken::Create { token, ttl: 0 }).await;
    Caller::Client(Some(token.unwrap().secret_id.clone()))
}

fn native(name: &str, port: u16) -> NodeService {
    from_json(
        json!({"ID": port.to_string(), "Service": name, "Port": port, "Connect": {"Native": true}}),
    )
}

fn gateway(name: &str, port: u16) -> NodeService {
    from_json(json!({"Kind": "mesh-gateway", "ID": name, "Service": name, "Port": port}))
}

/// Starts servers that have an instance of `db` on the node `host`.
async fn cluster_with_db(servers: u8, configure: fn(&mut ServerOptions)) -> TestCluster {
    let cluster = TestCluster::start_with(servers, configure).await;
    cluster.client(0).command(&root(), register("host", native("db", 1))).await.unwrap();
    cluster
}

async fn set_in_txn(cluster: &TestCluster, caller: &Caller, service: NodeService) -> bool {
    let operations = vec![TxnOperation::Service(CatalogVerb::Set, "host".into(), service.into())];
    cluster.client(0).transact(caller, operations, Consistency::Default).await.unwrap().is_ok()
}

fn ports(cluster: &TestCluster, query: &EndpointsQuery) -> Vec<u16> {
    let found = query.read(&Reader::new(&cluster.server(0).store()));
    found.endpoints.iter().map(|endpoint| endpoint.port).collect()
}

/// Returns the ports of the gateways in use, on which exports and local proxies must agree.
async fn gateway_ports(cluster: &TestCluster) -> Vec<u16> {
    cluster.server(0).wait_ready().await.unwrap();
    let store = cluster.server(0).store();
    let reader = Reader::new(&store);
    let used: Vec<u16> = reader.mesh_gateways("default").iter().map(|it| it.service.port).collect();
    let scope = Scope::peer("default", "east");
    let local =
        EndpointsQuery::LocalGateways { scope, namespace: "default".into(), name: "db".into() };
    assert_eq!(ports(cluster, &local), used);
    assert_eq!(has_mesh_gateway(&reader, "default"), !used.is_empty());
    used
}

fn findings(cluster: &TestCluster, may_read: bool) -> String {
    let found = troubleshoot::cluster::catalog::findings(&cluster.server(0).store(), &|_| may_read);
    found.into_iter().map(|finding| finding.summary).collect()
}

#[tokio::test(start_paused = true)]
async fn write_needs_permission_on_the_stored_spelling() {
    let cluster = cluster_with_db(1, with_acls).await;
    let client = cluster.client(0);
    let defaults = |name| configure(&json!({"Kind": "service-defaults", "Name": name}));
    client.command(&root(), defaults("web")).await.unwrap();
    let rules = r#"node "HOST" { policy = "write" } service "WEB" { policy = "write" }"#;
    let upper = owner_of(&cluster, "DB", rules).await;
    let sources = json!([{"Name": "*", "Action": "allow"}]);
    let node = json!({"scope": Scope::default(), "node": "HOST", "namespace": "default"});
    let entry = json!({"tenancy": Tenancy::default(), "kind": "service-defaults", "name": "WEB"});
    for (command, stored) in [
        (register("host", native("DB", 2)), "db"),
        (register("host", native("WEB", 2)), "web"),
        (defaults("DB"), "db"),
        (configure(&json!({"Kind": "service-intentions", "Name": "DB", "Sources": sources})), "db"),
        (from_json(json!({"ConfigDelete": entry})), "web"),
        (Command::Deregister(from_json(node)), "host"),
    ] {
        let error = client.command(&upper, command).await.unwrap_err().to_string();
        assert!(error.contains(&format!("{stored:?}")) && error.contains("spelling"), "{error}");
    }
    assert!(!set_in_txn(&cluster, &upper, native("DB", 2)).await);
    let certificate = Identity::Service(Service { name: "DB".into(), tenancy: Tenancy::default() });
    client.require(&upper, &certificate.required_permission()).unwrap_err();
    let both = owner_of(&cluster, "DB", r#"service "db" { policy = "write" }"#).await;
    assert!(set_in_txn(&cluster, &both, native("DB", 2)).await);
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn certificate_needs_permission_on_the_spelling_of_an_intention_source() {
    let cluster = cluster_with_db(1, with_acls).await;
    let client = cluster.client(0);
    let sources = json!([
        {"Name": "cron", "Action": "allow"},
        {"Name": "WEB", "Action": "allow"},
        {"Name": "api", "Peer": "east", "Action": "allow"},
    ]);
    let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": sources});
    client.command(&root(), configure(&entry)).await.unwrap();
    for (name, is_allowed) in [("CRON", false), ("cron", true), ("web", true), ("API", true)] {
        let owner = owner_of(&cluster, name, "").await;
        let service = Service { name: name.into(), tenancy: Tenancy::default() };
        let required = Identity::Service(service).required_permission();
        assert_eq!(client.require(&owner, &required).is_ok(), is_allowed, "{name}");
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn stored_mixture_keeps_its_calls_apart_and_is_reported() {
    let cluster = cluster_with_db(1, with_acls).await;
    let client = cluster.client(0);
    assert_eq!(findings(&cluster, true), "");
    client.command(&root(), register("host", native("DB", 2))).await.unwrap();
    let upper = owner_of(&cluster, "DB", "").await;
    client.command(&upper, register("host", native("DB", 3))).await.unwrap();
    let resolver = configure(&json!({"Kind": "service-resolver", "Name": "DB"}));
    client.command(&upper, resolver).await.unwrap_err();
    for (name, expected) in [("db", &[1][..]), ("DB", &[2, 3]), ("Db", &[1, 2, 3])] {
        let query = EndpointsQuery::Connect {
            scope: Scope::default(),
            namespace: "default".into(),
            name: name.into(),
            filter: "".into(),
            only_passing: false,
        };
        assert_eq!(ports(&cluster, &query), expected, "{name}");
    }
    assert!(findings(&cluster, true).contains(r#"["DB", "db"]"#));
    assert_eq!(findings(&cluster, false), "");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn gateway_is_used_only_with_a_mesh_permission() {
    let cluster = cluster_with_db(1, with_acls).await;
    let client = cluster.client(0);
    let blog = owner_of(&cluster, "blog", "").await;
    client.command(&blog, register("host", gateway("blog", 2))).await.unwrap();
    assert_eq!(gateway_ports(&cluster).await, NO_PORTS);
    assert!(findings(&cluster, true).contains(r#""blog" on node "host""#));
    client.command(&root(), register("host", gateway("blog", 2))).await.unwrap();
    client.command(&blog, register("host", gateway("blog", 3))).await.unwrap();
    assert_eq!(gateway_ports(&cluster).await, [3], "a stored gateway keeps counting");
    let plain = NodeService { kind: "".into(), ..gateway("blog", 3) };
    assert!(set_in_txn(&cluster, &blog, plain.clone()).await);
    assert!(set_in_txn(&cluster, &blog, gateway("blog", 3)).await);
    assert_eq!(gateway_ports(&cluster).await, NO_PORTS);
    assert!(set_in_txn(&cluster, &blog, plain).await);
    assert_eq!(findings(&cluster, true), "");
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn proxy_with_a_mesh_permission_verifies_its_gateway() {
    let cluster = cluster_with_db(3, with_acls).await;
    let follower = cluster.client(cluster.followers().await[0]);
    let node = from_json(json!({"Node": "host"}));
    for (name, rules, expected) in [("blog", "", &[][..]), ("edge", r#"mesh = "read""#, &[2])] {
        let caller = owner_of(&cluster, name, rules).await;
        let proxy = ProxyRef::local(&node, &gateway(name, 2), Vec::new());
        let query = PlanQuery::new(proxy, "dc1".into(), mesh::DefaultPolicy::Implied(false));
        // The proxy starts before its registration reaches the catalog.
        let min_index =
            follower.query(&caller, &query, ReadOptions::default()).await.unwrap().index;
        follower.command(&caller, register("host", gateway(name, 2))).await.unwrap();
        assert_eq!(gateway_ports(&cluster).await, NO_PORTS);
        let blocking = ReadOptions { min_index, wait: SECOND, ..ReadOptions::default() };
        assert!(follower.query(&caller, &query, blocking).await.unwrap().index > min_index);
        assert_eq!(gateway_ports(&cluster).await, expected);
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn guards_can_be_turned_off() {
    let cluster = cluster_with_db(1, |options| {
        with_acls(options);
        options.acl.enforces_name_spelling = false;
        options.acl.enforces_gateway_permission = false;
    })
    .await;
    let upper = owner_of(&cluster, "DB", "").await;
    assert!(set_in_txn(&cluster, &upper, gateway("DB", 2)).await);
    let earlier =
        vec![TxnOperation::Service(CatalogVerb::Set, "host".into(), gateway("edge", 3).into())];
    cluster.replica(0).command(Command::GatewayRegister(CatalogWrite::Txn(earlier))).await.unwrap();
    rt::sleep(SECOND).await;
    assert_eq!(gateway_ports(&cluster).await, [2, 3]);
    cluster.shutdown().await;
}
