//! The release of old versions of the store. A version that a task holds keeps every row that was
//! replaced or deleted since.

use std::collections::BTreeMap;

use raft::rt;

use super::*;
use crate::GenerateToken;

#[tokio::test(start_paused = true)]
async fn no_server_holds_an_old_store_while_proxies_and_peerings_exist() {
    let cluster = TestCluster::start_with(3, |options| options.grpc_tls_port = Some(8503)).await;
    let leader = cluster.leader().await;
    let mut servers = cluster.followers().await;
    servers.push(leader);
    let client = cluster.client(leader);
    let mut versions = Vec::new();
    let mut record = async || {
        rt::sleep(SECOND).await;
        versions.extend(servers.iter().map(|it| Arc::downgrade(&cluster.server(*it).store())));
    };
    for name in ["a", "b", "c"] {
        let proxy = json!({"ID": name, "Service": name, "Kind": "connect-proxy", "Port": 1,
            "Proxy": {"DestinationServiceName": "db"}});
        let defaults = json!({"Kind": "service-defaults", "Name": name});
        for command in [register(name, from_json(proxy)), configure(&defaults)] {
            client.command(ANONYMOUS, command).await.unwrap();
            record().await;
        }
        let generate = GenerateToken {
            peer_name: name.into(),
            partition: "default".into(),
            meta: BTreeMap::new(),
            server_external_addresses: vec!["10.0.0.1:8503".to_owned()],
            expires_in: None,
            group: None,
        };
        client.operate(ANONYMOUS, generate).await.unwrap();
        record().await;
    }
    client.command(ANONYMOUS, put("last", 1)).await.unwrap();
    rt::sleep(10 * SECOND).await;
    let held: Vec<u64> = versions.iter().filter_map(|it| Some(it.upgrade()?.index())).collect();
    assert!(held.is_empty(), "the versions {held:?} are still in memory");
    cluster.shutdown().await;
}
