//! Tests what a host's ACL tokens reach in other namespaces and partitions.

use std::time::Duration;

use mesh::plan::EndpointsQuery;
use model::{ConfigEntry, Scope};
use state::{
    ServiceQuery,
    query::{InstanceList, NamespaceGet, NodeList, ServiceInstances},
};

use super::*;
use crate::{ReadOptions, RpcQuery};

/// Joins a host to `team`, and only then creates `blue/db` and `blue/private` in both partitions.
/// The callers are those of the agent, DNS, the gateway and `web`.
async fn start() -> (Fixture, Vec<Caller>) {
    let it = Fixture::start().await;
    it.add_partition().await;
    let token = it.create("team", json!({"Services": ["web"], "Gateway": true})).await.unwrap();
    let tokens = it.grant(&JoinRequest { gateway: true, ..request(&token, "a") }).await.tokens;
    for partition in [DEFAULT, "team"] {
        let namespace = json!({"Name": "blue", "Partition": partition});
        it.apply(json!({"NamespacePut": {"namespace": namespace, "create": true}})).await;
        for (name, destination) in
            [("db", ""), ("front", "db"), ("private", ""), ("db-sidecar-proxy", "private")]
        {
            let mut service = json!({
                "ID": name, "Service": name, "Port": 1, "Partition": partition, "Namespace": "blue",
            });
            if !destination.is_empty() {
                service["Kind"] = json!("connect-proxy");
                service["Proxy"] = json!({"DestinationServiceName": destination});
            }
            let register = json!({"Register": {
                "scope": {"partition": partition, "peer": ""}, "service": service,
                "node": {"Node": "n", "Address": "10.0.0.1", "Partition": partition},
                "skip_node_update": false, "checks": [],
            }});
            it.apply(register).await;
        }
    }
    (it, tokens.into_iter().map(|token| Caller::Client(Some(token.secret_id))).collect())
}

async fn read<Q: RpcQuery>(it: &Fixture, caller: &Caller, query: Q) -> Q::Output {
    let read = it.server.cluster().query(caller, &query, ReadOptions::default()).await;
    read.unwrap().result.into_value()
}

/// Returns the names that `caller` reads in `blue`, whether it sees that namespace, and the number
/// of endpoints that it gets for `db`.
async fn access(it: &Fixture, caller: &Caller, partition: &str) -> (String, bool, usize) {
    let scope = Scope::local(partition);
    let list = InstanceList { scope: scope.clone(), namespace: "blue".into() };
    let rows = read(it, caller, list).await;
    let mut names: Vec<&str> = rows.iter().map(|row| row.service.service.as_str()).collect();
    names.sort_unstable();
    let tenancy = Tenancy { partition: partition.into(), namespace: "blue".into() };
    let is_listed = read(it, caller, NamespaceGet { tenancy }).await.is_some();
    let endpoints = EndpointsQuery::Connect {
        scope,
        namespace: "blue".into(),
        name: "db".into(),
        filter: Str::default(),
        only_passing: false,
    };
    (names.join(" "), is_listed, read(it, caller, endpoints).await.endpoints.len())
}

async fn export_db(it: &Fixture, consumer: Value) {
    let services = json!([{"Name": "db", "Namespace": "blue", "Consumers": [consumer]}]);
    let raw = json!({"Kind": "exported-services", "Name": "default", "Services": services});
    let mut entry = ConfigEntry::decode(&raw).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    it.apply(json!({"ConfigPut": {"tenancy": Tenancy::default(), "entry": entry}})).await;
}

#[tokio::test]
async fn dns_reads_and_proxies_only_dial_a_later_namespace_of_their_partition() {
    let (it, callers) = start().await;
    let all = "db db-sidecar-proxy front private".to_owned();
    assert_eq!(access(&it, &callers[1], "team").await, (all, true, 1));
    for proxy in &callers[2..] {
        assert_eq!(access(&it, proxy, "team").await, (String::new(), false, 1));
    }
    for caller in &callers {
        assert_eq!(access(&it, caller, DEFAULT).await, (String::new(), false, 0));
    }
    it.server.shutdown().await;
}

#[tokio::test]
async fn export_to_a_partition_shows_the_service_until_it_is_withdrawn() {
    let (it, callers) = start().await;
    let web = &callers[3];
    export_db(&it, json!({"Partition": "team"})).await;
    for caller in &callers[1..] {
        assert_eq!(access(&it, caller, DEFAULT).await, ("db front".to_owned(), true, 1));
        assert!(read(&it, caller, NodeList { scope: Scope::default() }).await.is_empty());
    }
    let client = it.server.cluster();
    // The agent's token reads neither imports nor their names.
    for (caller, expected) in [(&callers[0], 0), (web, 1)] {
        let rules = client.backend().acl.token_rules(caller).unwrap().unwrap();
        assert_eq!(rules.implied.exports.len(), expected);
    }

    let query = ServiceInstances(ServiceQuery {
        scope: Scope::default(),
        namespace: "blue".into(),
        name: "db".into(),
        connect: false,
        tags: Vec::new(),
    });
    let before = client.query(web, &query, ReadOptions::default()).await.unwrap();
    assert_eq!(before.result.value().len(), 1);
    let wait = Duration::from_secs(600);
    let options = ReadOptions { min_index: before.index, wait, ..ReadOptions::default() };
    let blocked = Box::pin(client.query(web, &query, options));
    let blocked = rt::timeout_at(rt::now() + wait / 10, blocked);
    let withdrawal = Box::pin(export_db(&it, json!({"Peer": "team"})));
    let (after, ()) = futures_util::future::join(blocked, withdrawal).await;
    let after = after.unwrap_or(Err(RpcError::NoLeader)).unwrap();
    assert!(after.index > before.index);
    assert_eq!(after.result.value().len(), 0);
    assert_eq!(access(&it, web, DEFAULT).await, (String::new(), false, 0));
    it.server.shutdown().await;
}

#[tokio::test]
async fn service_identity_without_a_host_dials_no_other_namespace() {
    let (it, _) = start().await;
    let mut token = Token::new(&Tenancy::of_partition("team"), "".into(), Secret::default());
    let grants = json!({"ServiceIdentities": [{"ServiceName": "web"}]});
    token.grants = serde_json::from_value(grants).unwrap();
    let create = SetToken::Create { token, ttl: 0 };
    let token = it.server.cluster().operate(&Caller::Server, create).await.unwrap();
    let caller = Caller::Client(Some(token.secret_id.clone()));
    assert_eq!(access(&it, &caller, "team").await, (String::new(), false, 0));
    it.server.shutdown().await;
}
