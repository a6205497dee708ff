//! Tests that two partitions can peer with different clusters under the same name and remain
//! isolated.

use agent::Agent;
use model::{
    Caller, CheckStatus, ConfigEntry, HealthCheck, Namespace, NodeService, Partition, PeeringState,
    Scope, Secret, Str, Tenancy, catalog::Registration,
};
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::json;
use server::{Establish, GenerateToken, ReadOptions, Server};
use state::{Command, query};
use tokio::time::Instant;

use crate::peering::{EXTERNAL_NODE, external_node, start};

const PEER_NAME: &str = "remote";

async fn token(server: &Server, partition: &str, peer: &str) -> Secret<String> {
    let request = GenerateToken {
        peer_name: peer.into(),
        partition: partition.into(),
        meta: Default::default(),
        server_external_addresses: Vec::new(),
        expires_in: None,
        group: None,
    };
    server.cluster().operate(&Caller::Server, request).await.unwrap().token
}

async fn establish(server: &Server, partition: &str, peer: &str, token: Secret<String>) {
    let request = Establish {
        peer_name: peer.into(),
        partition: partition.into(),
        peering_token: token,
        meta: Default::default(),
        one_way: false,
        group: None,
    };
    server.cluster().operate(&Caller::Server, request).await.unwrap();
}

/// Registers an instance of `web` and exports it.
async fn register_and_export(server: &Server, tenancy: &Tenancy, id: &str, peer: &str) {
    let mut check = HealthCheck::new(EXTERNAL_NODE.into(), "c".into());
    check.service_id = id.into();
    check.namespace = tenancy.namespace.clone();
    check.status = CheckStatus::Passing.into();
    let service = NodeService {
        namespace: tenancy.namespace.clone(),
        ..NodeService::new(id.into(), "web".into())
    };
    let registration = Registration {
        scope: Scope::local(&tenancy.partition),
        node: external_node(server),
        skip_node_update: false,
        service: Some(service),
        checks: vec![check],
    };
    server.cluster().command(&Caller::Server, Command::Register(registration)).await.unwrap();
    let services = json!([{"Name": "web", "Namespace": tenancy.namespace.to_string(),
                           "Consumers": [{"Peer": peer}]}]);
    let json = json!({"Kind": "exported-services", "Name": tenancy.partition.to_string(), "Services": services});
    let mut entry = ConfigEntry::decode(&json).unwrap();
    entry.set_tenancy(tenancy);
    entry.normalize().unwrap();
    let command = Command::ConfigPut { tenancy: tenancy.clone(), entry, cas: None };
    server.cluster().command(&Caller::Server, command).await.unwrap();
}

/// Waits for `count` imported instances and returns them as `namespace/id`.
async fn wait_for_imports(
    server: &Server,
    partition: &str,
    peer: &str,
    count: usize,
) -> Vec<String> {
    let query = query::ImportedInstances {
        partition: partition.into(),
        namespace: "*".into(),
        peer: peer.into(),
    };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut min_index = 0;
    loop {
        let options = ReadOptions { min_index, wait: WAIT_TIMEOUT, ..ReadOptions::default() };
        let read = server.cluster().query(&Caller::Server, &query, options).await.unwrap();
        let rows = read.result.value().iter().flatten();
        let ids: Vec<String> =
            rows.map(|row| format!("{}/{}", row.service.namespace, row.service.id)).collect();
        if ids.len() >= count {
            return ids;
        }
        assert!(Instant::now() < deadline, "{partition}: still {ids:?}");
        min_index = read.index;
    }
}

async fn create_partitions(agent: &Agent) {
    for name in ["red", "blue"] {
        let partition = Partition { name: name.into(), ..Partition::builtin() };
        let put = Command::PartitionPut { partition, create: true };
        agent.server().unwrap().cluster().command(&Caller::Server, put).await.unwrap();
        let namespace = Namespace { name: "dev".into(), ..Namespace::builtin(name) };
        let put = Command::NamespacePut { namespace, create: true };
        agent.server().unwrap().cluster().command(&Caller::Server, put).await.unwrap();
    }
}

fn peering_states(server: &Server) -> Vec<(Str, PeeringState)> {
    let store = server.store();
    store
        .all_peerings()
        .iter()
        .map(|row| (row.peering.partition.clone(), row.peering.state))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn same_peer_name_is_isolated_per_partition() {
    let hub = start("hub").await;
    let remotes = [("red", start("dc1").await), ("blue", start("dc2").await)];
    create_partitions(&hub).await;
    for (partition, other) in &remotes {
        // The hub is the acceptor in one partition and the dialer in the other.
        if *partition == "red" {
            let token = token(hub.server().unwrap(), partition, PEER_NAME).await;
            establish(other.server().unwrap(), "default", "hub", token).await;
        } else {
            let token = token(other.server().unwrap(), "default", "hub").await;
            establish(hub.server().unwrap(), partition, PEER_NAME, token).await;
        }
        register_and_export(
            other.server().unwrap(),
            &Tenancy::default(),
            &format!("of-{partition}"),
            "hub",
        )
        .await;
        let tenancy = Tenancy { partition: (*partition).into(), namespace: "dev".into() };
        register_and_export(
            hub.server().unwrap(),
            &tenancy,
            &format!("hub-{partition}"),
            PEER_NAME,
        )
        .await;
    }
    for (partition, other) in &remotes {
        assert_eq!(
            wait_for_imports(hub.server().unwrap(), partition, PEER_NAME, 1).await,
            [format!("default/of-{partition}")]
        );
        // An imported service keeps the namespace that it has in the hub, but is stored in the
        // importing cluster's partition.
        assert_eq!(
            wait_for_imports(other.server().unwrap(), "default", "hub", 1).await,
            [format!("dev/hub-{partition}")]
        );
    }
    assert!(wait_for_imports(hub.server().unwrap(), "default", PEER_NAME, 0).await.is_empty());

    let delete = Command::PartitionDelete { name: "red".into() };
    hub.server().unwrap().cluster().command(&Caller::Server, delete).await.unwrap();
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while hub.server().unwrap().store().has_partition("red") {
        assert!(
            Instant::now() < deadline,
            "partition red was not deleted: {:?}",
            peering_states(hub.server().unwrap())
        );
        tokio::task::yield_now().await;
    }
    assert_eq!(peering_states(hub.server().unwrap()).len(), 1);
    assert_eq!(
        wait_for_imports(hub.server().unwrap(), "blue", PEER_NAME, 1).await,
        ["default/of-blue"]
    );
    hub.shutdown().await;
    for (_, other) in remotes {
        other.shutdown().await;
    }
}
