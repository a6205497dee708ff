//! Checks that requests and responses survive msgpack. The model's serde is shaped for HTTP, where
//! fields are omitted, flattened or hidden.

use std::{collections::BTreeMap, fmt::Debug};

use model::{
    Timestamp, TxnError, TxnOperation,
    acl::Token,
    connect::CaSettings,
    intention::{IntentionChange, Service},
    txn::{CatalogVerb, KvVerb},
};
use proptest::prelude::*;
use serde::Serialize;
use state::Accepted;

use super::*;
use crate::{
    AclObject, BeginOidc, BootstrapAcl, ChangeIntention, CreateSession, DeletePeering,
    DiagnosePeerings, Establish, GenerateToken, LogIn, LoginCredential, Operate, Operation,
    Outcome, RemoveServer, RenewSession, RequestProof, RetryPeering, SetAclObject, SetCa,
    SetPreparedQuery, SetToken, SignLeaf, TransferLeadership,
    forward::{decode, encode},
    leader::request::{Forwarded, LeaderRequest, LeaderResponse},
};

/// `Debug` shows what serde drops, and the encoding shows the secrets that `Debug` hides.
fn assert_survives<T: Serialize + DeserializeOwned + Debug>(message: &T) {
    let bytes = encode(message).unwrap();
    let decoded: T = decode(&bytes).unwrap_or_else(|error| panic!("{error}: {message:?}"));
    assert_eq!(format!("{decoded:?}"), format!("{message:?}"));
    assert_eq!(encode(&decoded).unwrap(), bytes);
}

/// Runs an operation on the leader, where neither it nor its outcome is serialized.
async fn run<O: Operate<Outcome: Clone>>(cluster: &TestCluster, operation: O) -> O::Outcome {
    let (operation, client) = (operation.into(), cluster.client(0));
    assert_survives(&operation);
    let outcome = client.backend().operate(&root(), operation).await.unwrap();
    assert_survives(&outcome);
    O::outcome(outcome).unwrap()
}

fn meta() -> BTreeMap<model::Str, model::Str> {
    [("env".into(), "test".into())].into()
}

#[tokio::test(start_paused = true)]
async fn peering_and_mesh_operations_survive() {
    let configure = |options: &mut ServerOptions| options.grpc_tls_port = Some(8503);
    let cluster = &TestCluster::start_with(1, configure).await;
    let (partition, name) = (|| "default".into(), || "east".into());
    let server_external_addresses = vec!["192.0.2.1:8503".into()];
    let (peer_name, meta) = (name(), meta());
    let generate = GenerateToken {
        peer_name,
        partition: partition(),
        meta,
        server_external_addresses,
        expires_in: Some(Duration::from_secs(3_600)),
        group: None,
    };
    let peering_token = run(cluster, generate).await.token;
    let (peer_name, meta) = (name(), self::meta());
    let establish = Establish {
        peer_name,
        partition: partition(),
        peering_token,
        meta,
        one_way: true,
        group: None,
    };
    assert_survives(&Operation::from(establish));
    for name in [name(), "missing".into()] {
        let (partition, domain) = (partition(), "consul".into());
        let diagnose = DiagnosePeerings {
            partition,
            name,
            domain,
            default_allow: true,
            is_dns_denied: false,
            is_dns_required: false,
            hides_imports: false,
            skips_export_dials: false,
            time_limit_ms: None,
            requester: None,
        };
        assert_eq!(run(cluster, diagnose).await.len(), 1);
    }
    let web = model::QualifiedName::in_default_namespace("web");
    let inquiry = troubleshoot::destination::Inquiry {
        source: web.clone(),
        destination: web,
        port: None,
        is_passive: true,
    };
    let inquire = crate::InquireOfPeer { partition: partition(), peer: name(), inquiry };
    assert_eq!(
        run(cluster, inquire).await.map_err(|error| error.reason),
        Err(troubleshoot::destination::Unchecked::NotConnected)
    );
    run(cluster, RequestProof { partition: partition(), peering_id: name().into() }).await;
    run(cluster, RetryPeering { partition: partition(), name: "missing".into() }).await;
    run(cluster, DeletePeering { partition: partition(), name: name() }).await;

    let source = from_json(json!({"Name": "web", "Action": "allow", "Description": "d",
        "LegacyID": "b40faaf3-34aa-349f-3cf2-f5d720240662", "LegacyMeta": {"a": "b"},
        "LegacyCreateTime": "2026-01-02T03:04:05.678Z"}));
    let destination = Service::in_default_tenancy("db");
    run(cluster, ChangeIntention(IntentionChange::Create { destination, source })).await;
    let config = json!({"LeafCertTTL": "2h", "PrivateKeyBits": 384, "CSRMaxPerSecond": 1.5});
    let settings = CaSettings::read("Config", &config).unwrap();
    let written = model::connect::WrittenConfig::new(&config);
    run(cluster, SetCa { settings, written, without_cross_signing: false, index: None }).await;
    let domain = cluster.server(0).store().ca_state().unwrap().trust_domain();
    let csr = pki::generate_service_csr(&format!("spiffe://{domain}/ns/default/dc/dc1/svc/web"));
    run(cluster, SignLeaf { csr_pem: csr.unwrap().csr_pem }).await;
    assert_survives(&Operation::from(RemoveServer::ByAddress("10.0.0.2:8300".into())));
    assert_survives(&Operation::from(TransferLeadership { to: Some(name().into()) }));
}

#[tokio::test(start_paused = true)]
async fn acl_and_session_operations_survive() {
    let cluster = &TestCluster::start_with(1, with_acls).await;
    let policy = json!({"ID": "", "Name": "p", "Rules": "acl = \"read\"", "Datacenters": ["dc1"]});
    run(cluster, SetAclObject(AclObject::Policy(from_json(policy)))).await;
    let grants = json!({"Policies": [{"ID": "", "Name": "p"}],
        "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
        "NodeIdentities": [{"NodeName": "n", "Datacenter": "dc1"}]});
    let mut role = grants.clone();
    (role["ID"], role["Name"]) = (json!(""), json!("r"));
    run(cluster, SetAclObject(AclObject::Role(from_json(role)))).await;
    let method = json!({"Name": "m", "Type": "aws-iam", "MaxTokenTTL": "5m",
        "Config": {"BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/r"], "MaxRetries": 2}});
    run(cluster, SetAclObject(AclObject::AuthMethod(from_json(method)))).await;
    let rule = json!({"ID": "", "AuthMethod": "m", "BindType": "templated-policy",
        "BindName": "builtin/service", "BindVars": {"name": "web"}});
    run(cluster, SetAclObject(AclObject::BindingRule(from_json(rule)))).await;

    let tenancy = Tenancy::default;
    let mut token = Token::new(&tenancy(), "".into(), Secret::default());
    token.grants = from_json(grants);
    token.expiration_time = Some(Timestamp(cluster.client(0).now().0 + 3_600_123_456_789));
    let token = run(cluster, SetToken::Create { token, ttl: 0 }).await;
    run(cluster, SetToken::Update { token: Token::clone(&token), ttl: 0 }).await;
    let (accessor, description) = (token.accessor_id.clone(), "copy".into());
    run(cluster, SetToken::Clone { tenancy: tenancy(), accessor, description }).await;

    let secret = || token.secret_id.clone();
    let log_in = |credential| LogIn { tenancy: tenancy(), method: "m".into(), credential };
    let (method, redirect) = ("m".into(), "http://localhost/callback".into());
    let operations: [Operation; 4] = [
        BootstrapAcl { secret: Some(secret()) }.into(),
        log_in(LoginCredential::Bearer { text: secret(), meta: meta() }).into(),
        log_in(LoginCredential::Code { code: secret(), state: "s".into(), nonce: secret() }).into(),
        BeginOidc { tenancy: tenancy(), method, redirect, nonce: secret(), meta: meta() }.into(),
    ];
    operations.iter().for_each(assert_survives);
    let (login, url) = (Outcome::LogIn(token.clone()), Outcome::BeginOidc("url".into()));
    [Outcome::BootstrapAcl(token.clone()), login, url].iter().for_each(assert_survives);

    let session = json!({"ID": "", "Node": "node-0", "TTL": "30s", "LockDelay": 5, "Name": "s",
        "Behavior": "delete", "NodeChecks": ["serfHealth"]});
    let id = run(cluster, CreateSession(from_json(session))).await;
    assert!(run(cluster, RenewSession { tenancy: tenancy(), id: id.clone() }).await.is_some());
    let query = json!({"ID": "", "Name": "q", "Session": id, "Token": ROOT_TOKEN,
        "Template": {"Type": "name_prefix_match", "Regexp": "^(.*)$", "RemoveEmptyTags": true},
        "Service": {"Service": "${match(1)}", "Tags": ["v1"], "NodeMeta": {"rack": "7"},
            "Failover": {"NearestN": 0, "Targets": [{"Peer": "east", "Datacenter": ""}]}},
        "DNS": {"TTL": "10s"}});
    run(cluster, SetPreparedQuery(from_json(query))).await;
}

#[tokio::test(start_paused = true)]
async fn replies_and_transactions_survive() {
    let cluster = TestCluster::start(1).await;
    let (client, node) = (cluster.client(0), cluster.server(0).local_node());
    let service = model::NodeService::new("consul".into(), "consul".into());
    let check = model::HealthCheck::new(node.node.clone(), "serfHealth".into());
    let operations = vec![
        TxnOperation::Kv(KvVerb::Set, entry("key", u64::MAX)),
        TxnOperation::Kv(KvVerb::Get, entry("key", 0)),
        TxnOperation::Service(CatalogVerb::Get, node.node.clone().into(), service.into()),
        TxnOperation::Node(CatalogVerb::Get, node.into()),
        TxnOperation::Check(CatalogVerb::Get, check.into()),
    ];
    assert_survives(&LeaderRequest::Txn(operations.clone()));
    let outcome = client.transact(ANONYMOUS, operations, Consistency::Default).await;
    let outcome = outcome.unwrap().unwrap();
    let name = json!({"ServiceName": {"Name": "web"}, "Peer": "east"});
    let accepted = [
        Accepted::Done,
        Accepted::Bool(false),
        Accepted::Index(u64::MAX),
        Accepted::Results(outcome.results.clone()),
        Accepted::Reassigned(None),
        Accepted::Reassigned(Some(Vec::new())),
        Accepted::Reassigned(Some(vec![from_json(name)])),
    ];
    let others = [
        LeaderResponse::Txn(Ok(outcome)),
        LeaderResponse::Txn(Err(vec![TxnError::new(1, "failed")])),
        LeaderResponse::RaftConfiguration(client.raft_configuration(ANONYMOUS).await.unwrap()),
        LeaderResponse::ServerHealth(client.server_health(ANONYMOUS).await.unwrap()),
    ];
    accepted.map(LeaderResponse::Command).iter().chain(&others).for_each(assert_survives);
}

proptest! {
    #[test]
    fn damaged_request_does_not_panic(damage: Vec<(prop::sample::Index, u8)>) {
        let credentials = crate::forward::Credentials::default();
        let submission = crate::leader::request::Submission::new(7);
        let request = LeaderRequest::Command(put("key", 1));
        let forwarded = Forwarded { credentials, submission, may_relay: true, request };
        let mut bytes = encode(&forwarded).unwrap().to_vec();
        for (position, byte) in damage.iter().take(3) {
            *position.get_mut(&mut bytes) = *byte;
        }
        drop(decode::<Forwarded<LeaderRequest>>(&bytes));
    }
}
