//! Tests isolation between partitions and namespaces.

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde_json::{Value, json};

use crate::cluster::{Cluster, TestResponse};

#[tokio::test]
async fn partition_and_namespace_fields_round_trip() {
    let cluster = Cluster::with_config("").await;
    assert_ok(&cluster.put("/v1/partition", r#"{"Name":"ops","DisableGossip":true}"#).await);
    assert_eq!(cluster.get("/v1/partition/ops").await.json()["DisableGossip"], true);
    let body = r#"{"Name":"blue","ACLs":{"PolicyDefaults":[{"Name":"readers"}]}}"#;
    assert_ok(&cluster.put("/v1/namespace", body).await);
    let blue = cluster.get("/v1/namespace/blue").await.json();
    assert_eq!(blue["ACLs"], json!({"PolicyDefaults": [{"Name": "readers"}]}));
}

/// Starts a cluster with the partition `team`, and a namespace `blue` in both `team` and `default`.
async fn multi_tenant_cluster() -> Cluster {
    let cluster = Cluster::with_config("").await;
    let created = cluster.put("/v1/partition", r#"{"Name":"Team","Description":"a team"}"#).await;
    assert_eq!(created.status, 200, "{created:?}");
    assert_eq!(
        (&created.json()["Name"], &created.json()["Description"]),
        (&json!("team"), &json!("a team"))
    );
    for path in ["/v1/namespace", "/v1/namespace?partition=team"] {
        let created = cluster.put(path, r#"{"Name":"blue","Meta":{"k":"v"},"ACLs":null}"#).await;
        assert_eq!(
            (created.status, &created.json()["Meta"]["k"]),
            (200, &json!("v")),
            "{created:?}"
        );
    }
    cluster
}

fn assert_ok(response: &TestResponse) {
    assert_eq!(response.status, 200, "{response:?}");
}

fn assert_rejected(response: &TestResponse, parts: &[&str]) {
    assert_eq!(response.status, 400, "{response:?}");
    assert!(parts.iter().all(|part| response.body.contains(part)), "{parts:?}: {response:?}");
}

async fn get_with_header(cluster: &Cluster, path: &str, header: (&str, &str)) -> TestResponse {
    let request = Request::builder().uri(path).header(header.0, header.1);
    cluster.send(request.body(Full::new(Bytes::new())).unwrap()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_and_namespace_crud() {
    let cluster = multi_tenant_cluster().await;
    let names = |response: &TestResponse| -> Vec<String> {
        let rows = response.json();
        rows.as_array()
            .unwrap()
            .iter()
            .map(|row| row["Name"].as_str().unwrap().to_owned())
            .collect()
    };
    let partitions = cluster.get("/v1/partitions").await;
    assert_eq!(names(&partitions), ["default", "team"]);
    assert_eq!(names(&cluster.get("/v1/namespaces?partition=team").await), ["blue", "default"]);
    let blue = cluster.get("/v1/namespace/Blue?partition=team").await.json();
    assert_eq!((&blue["Name"], &blue["Partition"]), (&json!("blue"), &json!("team")));
    assert_eq!(cluster.get("/v1/namespace/blue").await.json().get("Partition"), None);
    for path in ["/v1/partition/absent", "/v1/namespace/absent"] {
        let absent = cluster.get(path).await;
        assert_eq!((absent.status, &*absent.body), (404, ""), "{absent:?}");
        assert!(absent.index() > 0);
    }

    assert_rejected(&cluster.put("/v1/partition", r#"{"Name":"team"}"#).await, &["already exists"]);
    assert_rejected(
        &cluster.put("/v1/partition", r#"{"Name":"a.b"}"#).await,
        &["invalid partition name"],
    );
    assert_rejected(
        &cluster.put("/v1/namespace", r#"{"Name":"*"}"#).await,
        &["invalid namespace name"],
    );
    assert_rejected(
        &cluster.put("/v1/partition/team", r#"{"Name":"other"}"#).await,
        &["\"other\"", "\"team\""],
    );
    assert_rejected(
        &cluster.put("/v1/partition", r#"{"Name":"x","Nope":1}"#).await,
        &["unknown field"],
    );
    assert_rejected(&cluster.call("DELETE", "/v1/partition/default", "").await, &["built in"]);
    let other_partition = r#"{"Name":"red","Partition":"absent"}"#;
    assert_rejected(
        &cluster.put("/v1/namespace", other_partition).await,
        &["Invalid body: \"Partition\"", "\"absent\" does not exist"],
    );

    let changed = cluster.put("/v1/partition/team", r#"{"Description":"new"}"#).await.json();
    assert_eq!(changed["Description"], "new");
    let path = format!("/v1/partitions?index={}&wait=10s", partitions.index());
    assert!(cluster.get(&path).await.index() > partitions.index());

    assert_ok(&cluster.put("/v1/kv/a?partition=team&ns=blue", "1").await);
    assert_ok(&cluster.put("/v1/kv/a?partition=team", "1").await);
    assert_ok(&cluster.call("DELETE", "/v1/namespace/blue?partition=team", "").await);
    cluster
        .poll_until("/v1/namespace/blue?partition=team", |response| response.status == 404)
        .await;
    assert_rejected(
        &cluster.get("/v1/kv/a?partition=team&ns=blue").await,
        &["namespace \"blue\" does not exist"],
    );
    assert_ok(&cluster.get("/v1/kv/a?partition=team").await);
    assert_ok(&cluster.call("DELETE", "/v1/partition/team", "").await);
    cluster.poll_until("/v1/partition/team", |response| response.status == 404).await;
    assert_ok(&cluster.put("/v1/partition", r#"{"Name":"team"}"#).await);
    assert_eq!(
        cluster.get("/v1/kv/a?partition=team").await.status,
        404,
        "a recreated partition is empty"
    );
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_conflicting_or_unknown_tenancy() {
    let cluster = multi_tenant_cluster().await;
    let both = get_with_header(
        &cluster,
        "/v1/catalog/services?partition=team",
        ("X-Consul-Partition", "default"),
    )
    .await;
    assert_rejected(&both, &["\"team\"", "\"default\"", "\"partition\"", "\"X-Consul-Partition\""]);
    let agreeing = get_with_header(
        &cluster,
        "/v1/catalog/services?partition=team",
        ("X-Consul-Partition", "TEAM"),
    )
    .await;
    assert_eq!((agreeing.status, agreeing.json()), (200, json!({})));
    let header = get_with_header(&cluster, "/v1/catalog/nodes", ("X-Consul-Namespace", "a")).await;
    assert_rejected(
        &header,
        &["Invalid header: \"X-Consul-Namespace\"", "consul namespace create -name a"],
    );
    assert_rejected(
        &cluster.get("/v1/catalog/nodes?partition=*").await,
        &["specify a single partition"],
    );
    for query in ["source=acme/web&destination=api", "source=acme/shop/web&destination=api"] {
        let checked = cluster.get(&format!("/v1/connect/intentions/check?{query}")).await;
        assert_rejected(&checked, &["write peer:acme/SERVICE; otherwise create it"]);
    }
    assert!(!header.body.contains("peer"), "{header:?}");
    let hint = "consul namespace create -name a -partition team";
    assert_rejected(
        &cluster.get("/v1/kv/x?partition=team&ns=a").await,
        &["Invalid query parameter: \"ns\"", hint],
    );

    let web = r#"{"Node":"n","Address":"10.0.0.1","Partition":"team","Service":{"Service":"web"}}"#;
    assert_rejected(
        &cluster.put("/v1/catalog/register?partition=default", web).await,
        &["\"team\"", "\"default\""],
    );
    let mixed =
        r#"{"Node":"n","Address":"10.0.0.1","Service":{"Service":"web","Namespace":"blue"}}"#;
    assert_rejected(
        &cluster.put("/v1/catalog/register?ns=default", mixed).await,
        &["\"blue\"", "\"ns\""],
    );
    let entry = r#"{"Kind":"service-defaults","Name":"web","Partition":"team"}"#;
    assert_rejected(
        &cluster.put("/v1/config?partition=default", entry).await,
        &["\"team\"", "\"default\""],
    );
    let token = r#"{"PeerName":"east","Partition":"absent"}"#;
    assert_rejected(
        &cluster.call("POST", "/v1/peering/token", token).await,
        &["\"absent\" does not exist"],
    );

    for path in [
        "/v1/catalog/nodes",
        "/v1/catalog/services",
        "/v1/catalog/service/web",
        "/v1/catalog/node/n",
        "/v1/health/service/web",
        "/v1/health/node/n",
        "/v1/health/checks/web",
        "/v1/health/state/any",
        "/v1/kv/a",
        "/v1/kv/a?keys",
        "/v1/config/service-defaults",
        "/v1/config/service-defaults/web",
        "/v1/config/",
        "/v1/connect/intentions",
        "/v1/connect/intentions/check?source=a&destination=b",
        "/v1/connect/intentions/match?by=source&name=a",
        "/v1/exported-services",
        "/v1/imported-services",
        "/v1/peerings",
        "/v1/peering/east",
        "/v1/namespaces",
        "/v1/internal/ui/services",
        "/v1/internal/ui/nodes",
        "/v1/internal/ui/node/n",
        "/v1/internal/ui/catalog-overview",
        "/v1/internal/ui/exported-services?peer=east",
        "/v1/internal/ui/service-topology/web?kind=",
        "/v1/agent/services",
        "/v1/agent/checks",
    ] {
        let separator = if path.contains('?') { '&' } else { '?' };
        let response = cluster.get(&format!("{path}{separator}partition=absent")).await;
        assert_rejected(&response, &["partition", "\"absent\""]);
    }
    assert_ok(&cluster.get("/v1/health/service/web?ns=absent&peer=east").await);
    let written = "/v1/agent/service/register?ns=absent&peer=east";
    assert_rejected(&cluster.put(written, r#"{"Name":"web"}"#).await, &["namespace", "\"absent\""]);
    for path in [
        "/v1/kv/a?ns=*",
        "/v1/catalog/service/web?ns=*",
        "/v1/health/service/web?ns=*",
        "/v1/config/service-defaults/web?ns=*",
    ] {
        assert_rejected(
            &cluster.get(path).await,
            &["not allowed here; specify a single namespace"],
        );
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn same_named_resources_are_isolated_by_tenancy() {
    let cluster = multi_tenant_cluster().await;
    let tenancies = ["", "?ns=blue", "?partition=team", "?partition=team&ns=blue"];
    for (number, tenancy) in tenancies.iter().enumerate() {
        let number = number + 1;
        let registration = json!({
            "Node": format!("n{number}"), "Address": "10.0.0.1",
            "Service": {"ID": "web", "Service": "web", "Port": number, "Tags": [format!("t{number}")]},
            "Checks": [{"CheckID": "alive", "Name": "alive", "Status": "passing", "ServiceID": "web"}],
        });
        assert_ok(
            &cluster
                .put(&format!("/v1/catalog/register{tenancy}"), &registration.to_string())
                .await,
        );
        assert_ok(&cluster.put(&format!("/v1/kv/key{tenancy}"), &number.to_string()).await);
        let entry = json!({"Kind": "service-defaults", "Name": "web", "Meta": {"number": number.to_string()}});
        assert_ok(&cluster.put(&format!("/v1/config{tenancy}"), &entry.to_string()).await);
    }
    for (number, tenancy) in tenancies.iter().enumerate() {
        let number = number + 1;
        let scoped_path = |path: &str| format!("{path}{tenancy}");
        let rows = cluster.get(&scoped_path("/v1/catalog/service/web")).await.json();
        assert_eq!(
            (rows.as_array().unwrap().len(), &rows[0]["ServicePort"]),
            (1, &json!(number)),
            "{tenancy}"
        );
        let health = cluster.get(&scoped_path("/v1/health/service/web")).await.json();
        assert_eq!(
            (health.as_array().unwrap().len(), &health[0]["Checks"][0]["CheckID"]),
            (1, &json!("alive"))
        );
        let field =
            |row: &Value, key: &str| row.get(key).and_then(Value::as_str).map(str::to_owned);
        let partition = tenancy.contains("team").then(|| "team".to_owned());
        let namespace = tenancy.contains("blue").then(|| "blue".to_owned());
        assert_eq!(
            (field(&rows[0], "Partition"), field(&rows[0], "Namespace")),
            (partition.clone(), namespace.clone())
        );
        assert_eq!(
            cluster
                .get(&scoped_path("/v1/health/checks/web"))
                .await
                .json()
                .as_array()
                .unwrap()
                .len(),
            1
        );
        let key = cluster.get(&scoped_path("/v1/kv/key")).await.json();
        assert_eq!(
            (field(&key[0], "Partition"), field(&key[0], "Namespace")),
            (partition, namespace)
        );
        let entry = cluster.get(&scoped_path("/v1/config/service-defaults/web")).await.json();
        assert_eq!(entry["Meta"]["number"], number.to_string());
        let ui = cluster.get(&scoped_path("/v1/internal/ui/services")).await.json();
        let web: Vec<&Value> =
            ui.as_array().unwrap().iter().filter(|row| row["Name"] == "web").collect();
        assert_eq!((web.len(), &web[0]["InstanceCount"]), (1, &json!(1)), "{tenancy}");
    }

    // Nodes belong to a partition, and all its namespaces share them.
    let nodes = cluster.get("/v1/catalog/nodes?partition=team").await.json();
    assert_eq!((nodes.as_array().unwrap().len(), &nodes[0]["Partition"]), (2, &json!("team")));
    let all = cluster.get("/v1/catalog/services?partition=team&ns=*").await.json();
    assert_eq!(all, json!({"web": ["t3", "t4"]}));
    let listed = cluster.get("/v1/config/service-defaults?partition=team&ns=*").await.json();
    assert_eq!(listed.as_array().unwrap().len(), 2);
    let filtered =
        cluster.get("/v1/health/state/any?partition=team&ns=*&filter=Namespace==blue").await.json();
    assert_eq!(filtered.as_array().unwrap().len(), 1);
    let ui = cluster.get("/v1/internal/ui/services?partition=team&ns=*").await.json();
    assert_eq!(ui.as_array().unwrap().len(), 2, "one row for each namespace: {ui}");

    let gone = r#"{"Node":"n4","ServiceID":"web"}"#;
    assert_ok(&cluster.put("/v1/catalog/deregister?partition=team", gone).await);
    assert_eq!(
        cluster
            .get("/v1/catalog/service/web?partition=team&ns=blue")
            .await
            .json()
            .as_array()
            .unwrap()
            .len(),
        1
    );
    assert_ok(&cluster.put("/v1/catalog/deregister?partition=team&ns=blue", gone).await);
    assert_eq!(
        cluster.get("/v1/catalog/service/web?partition=team&ns=blue").await.json(),
        json!([])
    );
    assert_ok(&cluster.call("DELETE", "/v1/kv/?recurse&partition=team", "").await);
    assert_eq!(cluster.get("/v1/kv/key?partition=team").await.status, 404);
    assert_eq!(cluster.get("/v1/kv/key?partition=team&ns=blue").await.status, 200);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn intentions_are_scoped_by_tenancy() {
    let cluster = multi_tenant_cluster().await;
    let exact = "/v1/connect/intentions/exact?source=web&destination=db";
    let in_team = "/v1/connect/intentions/exact?source=team/default/web&destination=team/blue/db";
    assert_ok(&cluster.put(exact, r#"{"Action":"deny"}"#).await);
    assert_ok(&cluster.put(in_team, r#"{"Action":"deny"}"#).await);
    assert_ok(
        &cluster.put(&format!("{exact}&partition=team&ns=blue"), r#"{"Action":"allow"}"#).await,
    );

    let plain = cluster.get(exact).await.json();
    assert_eq!((&plain["SourceNS"], plain.get("SourcePartition")), (&json!("default"), None));
    let team = cluster.get(in_team).await.json();
    assert_eq!((&team["SourceNS"], &team["DestinationNS"]), (&json!("default"), &json!("blue")));
    assert_eq!(
        (&team["SourcePartition"], &team["DestinationPartition"]),
        (&json!("team"), &json!("team"))
    );
    let entry = cluster.get("/v1/config/service-intentions/db?partition=team&ns=blue").await.json();
    assert_eq!(entry["Sources"].as_array().unwrap().len(), 2);

    let check = |source: &str, destination: &str, tenancy: &str| {
        let path = format!(
            "/v1/connect/intentions/check?source={source}&destination={destination}{tenancy}"
        );
        let cluster = &cluster;
        async move { cluster.get(&path).await.json()["Allowed"].as_bool() }
    };
    assert_eq!(check("web", "db", "").await, Some(false));
    assert_eq!(check("web", "db", "&partition=team&ns=blue").await, Some(true));
    assert_eq!(check("default/web", "blue/db", "&partition=team").await, Some(false));
    assert_eq!(check("team/blue/web", "team/blue/db", "").await, Some(true));
    assert_eq!(check("web", "db", "&partition=team").await, Some(true), "no intention matches");

    let matched =
        cluster.get("/v1/connect/intentions/match?by=destination&name=team/blue/db").await.json();
    assert_eq!(matched["team/blue/db"].as_array().unwrap().len(), 2);
    let matched = cluster.get("/v1/connect/intentions/match?by=source&name=web").await.json();
    assert_eq!(matched["web"].as_array().unwrap().len(), 1);
    let listed = |tenancy: &'static str| {
        let cluster = &cluster;
        async move {
            cluster
                .get(&format!("/v1/connect/intentions{tenancy}"))
                .await
                .json()
                .as_array()
                .unwrap()
                .len()
        }
    };
    assert_eq!((listed("").await, listed("?partition=team").await), (1, 0));
    assert_eq!(listed("?partition=team&ns=*").await, 2);
    assert_rejected(
        &cluster.put("/v1/connect/intentions/exact?source=web&destination=red/db", "{}").await,
        &["\"destination\"", "\"red\""],
    );
    let mismatched = r#"{"Action":"allow","SourceNS":"blue"}"#;
    assert_rejected(&cluster.put(exact, mismatched).await, &["SourceNS", "\"blue\""]);
    assert_ok(&cluster.call("DELETE", in_team, "").await);
    assert_eq!(cluster.get(in_team).await.status, 404);
    assert_eq!(cluster.get(exact).await.status, 200);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_allows_same_service_id_in_several_namespaces() {
    let cluster = multi_tenant_cluster().await;
    for tenancy in ["", "?ns=blue"] {
        let service =
            r#"{"ID":"w","Name":"web","Check":{"CheckID":"beat","TTL":"10m","Status":"passing"}}"#;
        assert_ok(&cluster.put(&format!("/v1/agent/service/register{tenancy}"), service).await);
    }
    assert_eq!(cluster.get("/v1/agent/service/w?ns=blue").await.json()["Namespace"], "blue");
    let all = cluster.get("/v1/agent/services?ns=*").await.json();
    assert_eq!(all.as_object().unwrap().keys().collect::<Vec<_>>(), ["blue/w", "w"]);
    assert_ok(&cluster.put("/v1/agent/check/fail/beat?ns=blue", "").await);
    assert_eq!(cluster.get("/v1/agent/health/service/id/w?ns=blue").await.status, 503);
    assert_eq!(cluster.get("/v1/agent/health/service/id/w").await.status, 200);
    let status = |tenancy: &'static str| {
        let cluster = &cluster;
        async move {
            cluster.get(&format!("/v1/health/checks/web{tenancy}")).await.json()[0]["Status"]
                .clone()
        }
    };
    assert_eq!((status("").await, status("?ns=blue").await), (json!("passing"), json!("critical")));
    assert_ok(&cluster.put("/v1/agent/service/deregister/w?ns=blue", "").await);
    assert_eq!(cluster.get("/v1/agent/service/w?ns=blue").await.status, 404);
    assert_eq!(cluster.get("/v1/agent/service/w").await.status, 200);
    assert_rejected(
        &cluster.get("/v1/agent/services?partition=team").await,
        &["this agent is in partition \"default\""],
    );
    let other_partition = r#"{"Name":"web","Partition":"team"}"#;
    assert_rejected(
        &cluster.put("/v1/agent/service/register", other_partition).await,
        &["this agent is in partition"],
    );
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peerings_belong_to_a_partition() {
    let alpha = multi_tenant_cluster().await;
    let mut beta = Cluster::start_matching_fixtures("beta").await;
    beta.add_port_mappings_from(&alpha);
    for tenancy in ["", "?partition=team"] {
        let registration = json!({
            "Node": "n", "Address": "10.0.0.1",
            "Service": {"ID": "web", "Service": "web", "Port": if tenancy.is_empty() { 1 } else { 2 }},
        });
        assert_ok(
            &alpha.put(&format!("/v1/catalog/register{tenancy}"), &registration.to_string()).await,
        );
        let entry = json!({"Kind": "exported-services",
            "Services": [{"Name": "web", "Consumers": [{"Peer": "west"}]}]});
        assert_ok(&alpha.put(&format!("/v1/config{tenancy}"), &entry.to_string()).await);
    }
    let token =
        alpha.call("POST", "/v1/peering/token", r#"{"PeerName":"west","Partition":"team"}"#).await;
    assert_ok(&token);
    assert_ok(&beta.put("/v1/partition", r#"{"Name":"shop"}"#).await);
    let body = json!({"PeerName": "east", "PeeringToken": token.json()["PeeringToken"], "Partition": "shop"});
    assert_ok(&beta.call("POST", "/v1/peering/establish", &body.to_string()).await);
    let web = "/v1/health/service/web?peer=east&partition=shop";
    let found = beta.poll_until(web, |response| response.body.contains("web")).await;
    let rows = found.json();
    assert_eq!((rows.as_array().unwrap().len(), &rows[0]["Service"]["Port"]), (1, &json!(2)));
    assert_eq!(found.headers["x-consul-peer-state"], "ACTIVE");
    assert_eq!(beta.get("/v1/health/service/web?peer=east").await.json(), json!([]));
    assert_eq!(beta.get("/v1/imported-services").await.json(), json!([]));
    let imported = json!([{"Service": "web", "Partition": "shop", "SourcePeer": "east", "SourcePartition": "team"}]);
    assert_eq!(beta.get("/v1/imported-services?partition=shop").await.json(), imported);

    assert_eq!(alpha.get("/v1/peering/west").await.status, 404);
    let read = alpha.get("/v1/peering/west?partition=team").await.json();
    assert_eq!((&read["Name"], &read["Partition"]), (&json!("west"), &json!("team")));
    let counts = [("", 0), ("?partition=team", 1)];
    for (tenancy, count) in counts {
        let rows = alpha.get(&format!("/v1/peerings{tenancy}")).await.json();
        assert_eq!(rows.as_array().unwrap().len(), count, "{tenancy}");
    }
    let exported = alpha.get("/v1/exported-services?partition=team").await.json();
    assert_eq!(
        (&exported[0]["Service"], &exported[0]["Partition"]),
        (&json!("web"), &json!("team"))
    );

    assert_ok(&alpha.call("DELETE", "/v1/peering/west", "").await);
    assert_eq!(alpha.get("/v1/peering/west?partition=team").await.status, 200);
    assert_ok(&alpha.call("DELETE", "/v1/peering/west?partition=team", "").await);
    alpha.poll_until("/v1/peering/west?partition=team", |response| response.status == 404).await;
    alpha.agent.shutdown().await;
    beta.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_defaults_to_agent_partition() {
    let cluster = Cluster::with_config("partition = \"Team\"").await;
    assert_rejected(
        &cluster.get("/v1/catalog/services").await,
        &["this agent's partition \"team\" does not exist"],
    );
    assert_ok(&cluster.put("/v1/partition", r#"{"Name":"team"}"#).await);
    assert_eq!(cluster.put("/v1/kv/a", "1").await.json(), json!(true));
    assert_eq!(cluster.get("/v1/kv/a?partition=default").await.status, 404);
    assert_eq!(cluster.get("/v1/kv/a?partition=team").await.json()[0]["Partition"], "team");
    assert_ok(
        &cluster.put("/v1/agent/service/register", r#"{"Name":"web","Partition":"team"}"#).await,
    );
    cluster.poll_until("/v1/catalog/service/web", |response| response.body.contains("web")).await;
    assert_eq!(cluster.get("/v1/catalog/service/web?partition=default").await.json(), json!([]));
    let entry = json!({"Kind": "exported-services",
        "Services": [{"Name": "web", "Consumers": [{"Peer": "west"}]}]});
    assert_ok(&cluster.put("/v1/config", &entry.to_string()).await);
    let read = cluster.get("/v1/config/exported-services/team").await.json();
    assert_eq!((&read["Name"], &read["Partition"]), (&json!("team"), &json!("team")));
    cluster.agent.shutdown().await;
}
