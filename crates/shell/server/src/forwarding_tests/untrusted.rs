//! Requests that only a sender who bypasses the HTTP API can build.

use model::{
    ConfigEntry, Scope, TxnOperation,
    catalog::{Deregistration, Registration},
    coordinate::Coordinate,
    txn::{CatalogVerb, KvVerb, MAX_OPERATIONS},
};
use state::AclCommand;

use super::{writes::attempt, *};
use crate::leader::request::{LeaderRequest, Submission};

#[tokio::test(start_paused = true)]
async fn reused_request_id_does_not_reveal_hidden_transaction_results() {
    let cluster = TestCluster::start_with(1, with_acls).await;
    cluster.client(0).command(&root(), put("secret", 1)).await.unwrap();
    let unknown_session = "11111111-1111-1111-1111-111111111111".into();
    let txn = LeaderRequest::Txn(vec![
        TxnOperation::DestroySession(Tenancy::default(), unknown_session),
        TxnOperation::Kv(KvVerb::GetTree, entry("s", 0)),
    ]);
    let submission = Submission::new(0);
    let response = attempt(&cluster, ANONYMOUS, submission, txn).await.unwrap();
    assert!(response.into_txn().unwrap().unwrap().results.is_empty());

    // Only a transaction with an effect reaches the log, and has its results cached.
    let txn = LeaderRequest::Txn(vec![
        TxnOperation::Kv(KvVerb::Set, entry("other", 0)),
        TxnOperation::Kv(KvVerb::GetTree, entry("s", 0)),
    ]);
    let response = attempt(&cluster, &root(), submission, txn).await.unwrap();
    assert_eq!(response.into_txn().unwrap().unwrap().results.len(), 2);

    let permitted = Command::Acl(AclCommand::Logout { secret_fingerprint: "".into() });
    for (command, is_repeat) in [(permitted, false), (put("denied", 1), true)] {
        let (submission, request) =
            (Submission { is_repeat, ..submission }, LeaderRequest::Command(command));
        let error = attempt(&cluster, ANONYMOUS, submission, request).await.unwrap_err();
        assert!(error.to_string().contains("belongs to a transaction"), "{error}");
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn server_repeats_the_validation_of_the_http_api() {
    let cluster = TestCluster::start(1).await;
    let agent = client_agent(&cluster, cluster.leader().await);
    let (scope, tenancy) = (Scope::peer("default", "east"), Tenancy::default());
    let registration = Registration {
        scope: scope.clone(),
        node: from_json(json!({"Node": "n", "Address": "10.0.0.1"})),
        skip_node_update: false,
        service: None,
        checks: Vec::new(),
    };
    let deregistration = Deregistration {
        scope,
        node: "n".into(),
        namespace: "default".into(),
        service_id: "".into(),
        check_id: "".into(),
    };
    let wildcard = ConfigEntry::decode(&json!({"Kind": "service-defaults", "Name": "*"})).unwrap();
    let coordinate = model::NodeCoordinate {
        node: "node-0".into(),
        segment: "".into(),
        partition: "default".into(),
        coord: Coordinate { height: f64::NAN, ..Coordinate::default() },
    };
    let export = from_json(json!({"Name": "empty", "Services": []}));
    let commands = [
        Command::Register(registration),
        Command::Deregister(deregistration),
        Command::ConfigPut { tenancy, entry: wildcard, cas: None },
        Command::CoordinatesPut(vec![coordinate]),
        Command::ServiceExportPut { export, cas: None },
        Command::PeeringDelete { partition: "default".into(), name: "east".into() },
    ];
    for command in commands {
        let name = command.name();
        let result = agent.command(ANONYMOUS, command.clone()).await;
        assert!(matches!(result, Err(RpcError::InvalidRequest(_))), "{name}: {result:?}");
        assert_eq!(cluster.client(0).command(ANONYMOUS, command).await, result, "{name}");
    }
    for verb in [KvVerb::GetTree, KvVerb::Set] {
        let operations = vec![TxnOperation::Kv(verb, entry("key", 0)); MAX_OPERATIONS + 1];
        let result = agent.transact(ANONYMOUS, operations, Consistency::Default).await;
        assert!(matches!(result, Err(RpcError::TooLarge(_))), "{verb:?}");
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn server_rejects_invalid_instances_and_oversized_values() {
    let cluster = TestCluster::start_with(1, |options| options.kv_max_value_size = 2).await;
    let agent = client_agent(&cluster, cluster.leader().await);
    agent.command(ANONYMOUS, put("key", 1)).await.unwrap();
    let large = KvEntry { value: vec![0; 3], ..entry("key", 1) };
    let result = agent.command(ANONYMOUS, Command::KvPut { entry: large.clone(), cas: None }).await;
    assert!(matches!(result, Err(RpcError::TooLarge(_))), "{result:?}");
    let operations = vec![TxnOperation::Kv(KvVerb::Set, large)];
    let result = agent.transact(ANONYMOUS, operations, Consistency::Default).await;
    assert!(matches!(result, Err(RpcError::TooLarge(_))), "{result:?}");

    let proxy: model::NodeService =
        from_json(json!({"ID": "proxy", "Service": "proxy", "Kind": "connect-proxy"}));
    let set = TxnOperation::Service(CatalogVerb::Set, "n".into(), Box::new(proxy.clone()));
    let in_txn = agent.transact(ANONYMOUS, vec![set], Consistency::Default).await.unwrap_err();
    let registered = agent.command(ANONYMOUS, register("n", proxy)).await.unwrap_err();
    for error in [in_txn, registered] {
        assert!(error.to_string().contains("Port or SocketPath must be set"), "{error}");
    }
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn only_the_leaders_own_anti_entropy_may_register_an_invalid_instance() {
    let cluster = TestCluster::start(1).await;
    let leader = cluster.leader().await;
    let proxy = json!({"ID": "proxy", "Service": "proxy", "Kind": "connect-proxy"});
    let command = register("n", from_json(proxy));
    let from_client = cluster.client(leader).command(ANONYMOUS, command.clone()).await;
    let over_rpc = client_agent(&cluster, leader).command(&Caller::Agent, command.clone()).await;
    for result in [from_client, over_rpc] {
        assert!(matches!(result, Err(RpcError::InvalidRequest(_))), "{result:?}");
    }
    cluster.client(leader).sync_catalog(ANONYMOUS, command).await.unwrap();
    cluster.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn service_read_reveals_only_the_intentions_of_a_named_source() {
    use model::{
        acl::{Access, Permission, Resource},
        intention::{self, Service},
    };
    use state::query::{KeyListPolicy, Query};

    let cluster = TestCluster::start(1).await;
    let (client, tenancy) = (cluster.client(cluster.leader().await), Tenancy::default());
    let sources = json!([{"Name": "web", "Action": "allow"}, {"Name": "api", "Action": "deny"}]);
    let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": sources});
    let entry = ConfigEntry::decode(&entry).unwrap();
    let put = Command::ConfigPut { tenancy: tenancy.clone(), entry, cas: None };
    client_agent(&cluster, 0).command(ANONYMOUS, put).await.unwrap();
    let web = intention::Caller { peer: "".into(), service: Service::in_default_tenancy("web") };
    for (source, access, rules) in [(Some(web), Access::Read, 1), (None, Access::Write, 2)] {
        let query = mesh::CallersQuery { service: Service::in_default_tenancy("db"), source };
        let required =
            Permission::named(Resource::Service, access, &tenancy, query.service.name.as_shared());
        assert_eq!(query.required_permissions(KeyListPolicy::Disabled), required);
        let read = client.query(ANONYMOUS, &query, ReadOptions::default()).await.unwrap();
        assert_eq!(read.result.value().rules.len(), rules);
    }
    cluster.shutdown().await;
}
