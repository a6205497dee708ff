//! Tests of identical IDs in several namespaces, and of agents in a non-default partition.

use model::tenancy::ALL_NAMESPACES;

use super::*;

fn web_definition(namespace: &str) -> Value {
    json!({"Name": "web", "Port": 80, "Namespace": namespace, "Check": {"TTL": "1h"},
           "Connect": {"SidecarService": {}}})
}

async fn register_in_two_namespaces(local: &Local) {
    for namespace in ["", "team"] {
        register(local, web_definition(namespace)).await.unwrap();
    }
}

fn keys<V>(map: &std::collections::BTreeMap<ScopedId, V>) -> Vec<String> {
    map.keys().map(ToString::to_string).collect()
}

#[tokio::test]
async fn same_id_coexists_in_two_namespaces() {
    let local = open_in_memory();
    register_in_two_namespaces(&local).await;
    let all = ["web", "web-sidecar-proxy", "team/web", "team/web-sidecar-proxy"];
    assert_eq!(keys(&local.services(ALL_NAMESPACES)), all);
    assert_eq!(keys(&local.services("team")), all[2..]);
    assert_eq!(keys(&local.services("other")), [""; 0]);
    let ports: Vec<u16> = local.services(ALL_NAMESPACES).values().map(|s| s.port).collect();
    assert_eq!(ports, [80, 21000, 80, 21001], "sidecar ports must be unique across namespaces");

    local.update_ttl("team", "service:web", CheckStatus::Passing, "well").await.unwrap();
    let health =
        |namespace| local.service_health_by_id(namespace, "web").unwrap().aggregated_status;
    assert_eq!((health(DEFAULT), health("team")), (CheckStatus::Critical, CheckStatus::Passing));
    assert_eq!(local.service_health_by_name(ALL_NAMESPACES, "web").len(), 2);
    assert_eq!(local.service_health_by_name("team", "web").len(), 1);
    // Each sidecar's alias check targets the instance in the same namespace.
    let alias = |namespace| {
        let id = ScopedId::new(namespace, "service:web-sidecar-proxy:2");
        local.checks(namespace)[&id].status.to_string()
    };
    assert_eq!((alias(DEFAULT).as_str(), alias("team").as_str()), ("critical", "passing"));

    local.set_service_maintenance("team", "web", Some(Maintenance::default())).await.unwrap();
    assert_eq!(
        (health(DEFAULT), health("team")),
        (CheckStatus::Critical, CheckStatus::Maintenance)
    );
    local.deregister_service("team", "web").await.unwrap();
    assert_eq!(keys(&local.services(ALL_NAMESPACES)), all[..2]);
    assert!(local.checks("team").is_empty());
    let error = local.deregister_service("team", "web").await.unwrap_err().to_string();
    assert!(error.starts_with("Unknown service ID \"team/web\"."), "{error}");
}

#[tokio::test]
async fn persists_each_namespace_in_separate_file() {
    let dir = TestDir::new();
    let local = open(&dir);
    register_in_two_namespaces(&local).await;
    local.update_ttl("team", "service:web", CheckStatus::Warning, "slow").await.unwrap();
    let services = local.services(ALL_NAMESPACES);
    drop(local);
    let file =
        |kind, namespace, id| fs::read_to_string(stored_path(&dir, kind, namespace, id)).unwrap();
    assert!(!file("services", DEFAULT, "web").contains("\"Namespace\""));
    assert!(file("services", "team", "web").contains("\"Namespace\": \"team\""));
    assert!(file("checks", "team", "service:web").contains("\"Namespace\": \"team\""));
    let local = open(&dir);
    assert_eq!(local.services(ALL_NAMESPACES), services);
    let status = |namespace| {
        let id = ScopedId::new(namespace, "service:web");
        local.checks(namespace)[&id].status.to_string()
    };
    assert_eq!((status(DEFAULT).as_str(), status("team").as_str()), ("critical", "warning"));
    local.deregister_service(DEFAULT, "web").await.unwrap();
    let remaining = ["team/web", "team/web-sidecar-proxy"];
    assert_eq!(keys(&open(&dir).services(ALL_NAMESPACES)), remaining);
}

#[tokio::test]
async fn node_checks_apply_to_every_namespace() {
    let local = open_in_memory();
    register_in_two_namespaces(&local).await;
    let check = json!({"Name": "mem", "TTL": "1h", "Namespace": "team", "Status": "passing"});
    register_check(&local, check).await.unwrap();
    assert_eq!(
        &*local.checks(DEFAULT)[&ScopedId::in_default_namespace("mem")].namespace,
        "default"
    );
    let team_check_count =
        |local: &Local| local.service_health_by_id("team", "web").unwrap().checks.len();
    assert_eq!(team_check_count(&local), 2);
    // A node-level check is accessible from any namespace.
    local.update_ttl("team", "mem", CheckStatus::Warning, "").await.unwrap();
    // A service check is reachable only from its own namespace.
    assert!(local.update_ttl("other", "service:web", CheckStatus::Passing, "").await.is_err());
    local.deregister_check("team", "mem").await.unwrap();
    assert_eq!(team_check_count(&local), 1);
}

#[tokio::test]
async fn deregisters_node_check_stored_with_namespace() {
    let dir = TestDir::new();
    let local = open(&dir);
    register_check(&local, json!({"Name": "mem", "TTL": "1h"})).await.unwrap();
    drop(local);
    let path = stored_path(&dir, "checks", DEFAULT, "mem");
    let mut stored: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    stored["Check"]["Namespace"] = json!("team");
    fs::write(&path, stored.to_string()).unwrap();
    let local = open(&dir);
    local.deregister_check(DEFAULT, "mem").await.unwrap();
    drop(local);
    assert_eq!(keys(&open(&dir).checks(ALL_NAMESPACES)), [""; 0]);
}

#[tokio::test]
async fn check_attaches_to_service_in_its_namespace() {
    let local = open_in_memory();
    register(&local, json!({"Name": "web", "Namespace": "team"})).await.unwrap();
    let check = |namespace: &str| json!({"Name": "c", "ServiceID": "web", "TTL": "1h", "Namespace": namespace});
    let error = register_check(&local, check("")).await.unwrap_err().to_string();
    assert_eq!(error, "ServiceID \"web\" does not exist");
    register_check(&local, check("team")).await.unwrap();
    assert_eq!(keys(&local.checks(ALL_NAMESPACES)), ["team/c"]);
    for invalid in ["*", "../x", "Team"] {
        let text = register(&local, web_definition(invalid)).await.unwrap_err().to_string();
        assert!(text.starts_with("Invalid service: invalid namespace name"), "{text}");
    }
}

#[tokio::test]
async fn reload_distinguishes_namespaces() {
    let local = open_in_memory();
    let definition =
        |namespace: &str| ServiceDefinition::decode(&web_definition(namespace)).unwrap();
    let both = vec![definition(""), definition("team")];
    assert!(local.register_file_definitions(both, Vec::new()).await.is_empty());
    assert_eq!(local.services(ALL_NAMESPACES).len(), 4);
    assert!(local.register_file_definitions(vec![definition("team")], Vec::new()).await.is_empty());
    let remaining = ["team/web", "team/web-sidecar-proxy"];
    assert_eq!(keys(&local.services(ALL_NAMESPACES)), remaining);
}

fn open_in_partition(partition: &str, dir: &TestDir) -> Local {
    let mut settings = Settings { data_dir: Some(dir.path().to_owned()), ..settings() };
    settings.node.partition = partition.into();
    Local::open(settings).unwrap()
}

#[tokio::test]
async fn rejects_definitions_for_other_partitions() {
    let dir = TestDir::new();
    let local = open_in_partition("ops", &dir);
    let in_body = |partition: &str| json!({"Name": partition, "Partition": partition});
    register(&local, in_body("ops")).await.unwrap();
    let error = register(&local, in_body("default")).await.unwrap_err().to_string();
    assert!(
        error.starts_with("partition \"default\" does not match the agent's partition \"ops\""),
        "{error}"
    );
    let sidecar = json!({"Name": "a", "Connect": {"SidecarService": {"Partition": "x"}}});
    assert!(register(&local, sidecar).await.is_err());
    let check = json!({"Name": "c", "TTL": "1h", "Partition": "x"});
    assert!(register_check(&local, check).await.is_err());
    register(&local, json!({"Name": "web", "Check": {"TTL": "1h"}})).await.unwrap();
    assert_eq!(&*local.service(DEFAULT, "web").unwrap().partition, "ops");
    drop(local);
    // Moving the agent to another partition moves its registrations too.
    let local = open_in_partition("dev", &dir);
    assert_eq!(&*local.service(DEFAULT, "web").unwrap().partition, "dev");
    assert_eq!(
        &*local.checks(DEFAULT)[&ScopedId::in_default_namespace("service:web")].partition,
        "dev"
    );
}

#[tokio::test]
async fn drops_what_was_registered_before_a_recreation_that_it_missed() {
    for deleted in [&["team"][..], &["team", DEFAULT][..]] {
        let dir = TestDir::new();
        let start = || {
            let mut settings = Settings { data_dir: Some(dir.path().to_owned()), ..settings() };
            settings.node.partition = "ops".into();
            Local::open(settings).unwrap()
        };
        let at = |index: u64| {
            move |tenancy: &model::Tenancy| {
                let is_recreated = deleted.contains(&&*tenancy.namespace);
                let create_index = Some(if is_recreated { index } else { 1 });
                let history = "one".into();
                Some(model::tenancy_version::TenancyVersion { history, index, create_index })
            }
        };
        let local = start();
        register_in_two_namespaces(&local).await;
        register_check(&local, json!({"Name": "disk", "TTL": "1h"})).await.unwrap();
        local.drop_deleted(at(5)).await.unwrap();
        drop(local);

        let local = start();
        let file = ServiceDefinition::decode(&json!({"Name": "db", "Namespace": "team"})).unwrap();
        assert!(local.register_file_definitions(vec![file], Vec::new()).await.is_empty());
        local.drop_deleted(at(5)).await.unwrap();
        assert_eq!(local.services("team").len(), 3);
        local.drop_deleted(at(9)).await.unwrap();
        assert!(local.services("team").is_empty() && local.checks("team").is_empty());
        assert_eq!(local.checks(DEFAULT).is_empty(), deleted.contains(&DEFAULT));
        register(&local, json!({"Name": "new", "Namespace": "team"})).await.unwrap();
        drop(local);

        let local = start();
        local.drop_deleted(at(9)).await.unwrap();
        assert_eq!(keys(&local.services("team")), ["team/new"]);
    }
}
