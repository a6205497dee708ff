//! Tests of the catalog diff, including the property that applying its commands brings a real store
//! to the desired state.

use model::{
    CheckStatus,
    agent::{CheckDefinition, ServiceDefinition},
    partitions::Namespace,
};
use proptest::prelude::*;
use serde_json::{Value, json};
use state::{Envelope, FORMAT, Reply, RequestId, Store, query};

use super::*;

fn node() -> Node {
    serde_json::from_value(json!({
        "ID": "11111111-1111-1111-1111-111111111111", "Node": "n", "Address": "127.0.0.1", "Datacenter": "dc1",
        "TaggedAddresses": {"lan": "127.0.0.1"}, "Meta": {"k": "v"},
    }))
    .unwrap()
}

/// Returns the desired state for these services, with all checks passing.
fn desired(services: &[Value]) -> DesiredState {
    let mut desired = DesiredState::node_only(Arc::new(node()));
    for body in services {
        let definition = ServiceDefinition::decode(body).unwrap();
        let row = definition.instance();
        for mut check in definition.planned_checks("n", &row) {
            check.row.status = CheckStatus::Passing.into();
            desired.checks.push(DesiredCheck { row: Arc::new(check.row), output_deferred: false });
        }
        desired.services.push(Arc::new(row));
    }
    desired
}

fn matching_rows(desired: &DesiredState) -> CatalogRows {
    CatalogRows {
        is_partial: false,
        node: Some(Arc::clone(&desired.node)),
        services: desired.services.clone(),
        checks: desired.checks.iter().map(|check| Arc::clone(&check.row)).collect(),
    }
}

fn summary(plan: &Plan) -> Vec<String> {
    plan.node.iter().chain(&plan.commands).map(describe).collect()
}

fn describe(command: &Command) -> String {
    match command {
        Command::Register(r) => {
            let service = r.service.as_ref().map_or("-", |service| &*service.id);
            let checks: Vec<_> = r.checks.iter().map(|check| &*check.check_id).collect();
            format!("+{service}[{}]{}", checks.join(","), if r.skip_node_update { "" } else { "!" })
        }
        Command::Deregister(d) => format!("-{}/{}", d.service_id, d.check_id),
        other => panic!("{other:?}"),
    }
}

fn web_definition() -> Value {
    json!({"Name": "web", "Port": 80, "Tags": ["a"], "Check": {"TTL": "1s"}})
}

fn diff_summary(desired: &DesiredState, rows: &CatalogRows) -> Vec<String> {
    summary(&diff(desired, rows))
}

#[test]
fn consul_definition_adds_only_tags_and_checks() {
    let desired = desired(&[json!({"Name": "consul", "Tags": ["a"], "Check": {"TTL": "1s"}})]);
    let none = CatalogRows { services: Vec::new(), checks: Vec::new(), ..matching_rows(&desired) };
    assert_eq!(
        diff_summary(&desired, &none),
        [""; 0],
        "must wait for the server to register its own instance"
    );
    let server_row =
        NodeService { port: 8300, ..NodeService::new("consul".into(), "consul".into()) };
    let rows = CatalogRows { services: vec![Arc::new(server_row.clone())], ..none };
    let commands = diff(&desired, &rows).commands;
    let [Command::Register(registration)] = &commands[..] else { panic!("{commands:?}") };
    assert_eq!(registration.service, Some(NodeService { tags: ["a".into()].into(), ..server_row }));
    assert_eq!(registration.checks.len(), 1);
}

#[test]
fn ignores_raft_indexes() {
    let desired = desired(&[web_definition()]);
    let mut rows = matching_rows(&desired);
    Arc::make_mut(&mut rows.services[0]).modify_index = 9;
    Arc::make_mut(&mut rows.checks[0]).create_index = 9;
    rows.node = Some(Arc::new(Node { create_index: 3, ..node() }));
    assert_eq!(diff_summary(&desired, &rows), [""; 0]);
}

#[test]
fn writes_everything_to_empty_catalog() {
    let desired = desired(&[web_definition(), json!({"Name": "db"})]);
    let written = diff_summary(&desired, &CatalogRows::default());
    assert_eq!(written, ["+-[]!", "+web[service:web]", "+db[]"]);
}

type Edit = fn(&mut CatalogRows);

#[test]
fn writes_only_differences() {
    let cases: [(&str, Edit, &[&str]); 9] = [
        (
            "node meta",
            |r| r.node = Some(Arc::new(Node { meta: BTreeMap::new().into(), ..node() })),
            &["+-[]!"],
        ),
        ("no node", |r| r.node = None, &["+-[]!"]),
        ("port", |r| Arc::make_mut(&mut r.services[0]).port = 1, &["+web[]"]),
        ("service gone", |r| drop(r.services.remove(0)), &["+web[]"]),
        ("check gone", |r| drop(r.checks.remove(0)), &["+-[service:web]"]),
        (
            "status",
            |r| Arc::make_mut(&mut r.checks[0]).status = "critical".into(),
            &["+-[service:web]"],
        ),
        (
            "service and check",
            |r| {
                r.services.clear();
                r.checks.clear();
            },
            &["+web[service:web]"],
        ),
        (
            "another service with a check",
            |r| {
                let mut check = HealthCheck::new("n".into(), "old-check".into());
                check.service_id = "old".into();
                r.services.push(Arc::new(NodeService::new("old".into(), "old".into())));
                r.checks.push(Arc::new(check));
            },
            &["-old/"],
        ),
        (
            "another check",
            |r| r.checks.push(Arc::new(HealthCheck::new("n".into(), "old-check".into()))),
            &["-/old-check"],
        ),
    ];
    for (name, edit, expected) in cases {
        let desired = desired(&[web_definition()]);
        let mut rows = matching_rows(&desired);
        edit(&mut rows);
        assert_eq!(diff_summary(&desired, &rows), expected, "{name}");
    }
}

#[test]
fn preserves_server_managed_rows() {
    let desired = desired(&[web_definition()]);
    let mut rows = matching_rows(&desired);
    rows.services.push(Arc::new(NodeService::new("consul".into(), "consul".into())));
    rows.checks.push(Arc::new(HealthCheck::new("n".into(), SERF_HEALTH.into())));
    let virtual_address =
        serde_json::from_value(json!({"Address": "240.0.0.1", "Port": 80})).unwrap();
    let row = Arc::make_mut(&mut rows.services[0]);
    row.tagged_addresses.insert("consul-virtual".into(), virtual_address);
    assert_eq!(diff_summary(&desired, &rows), [""; 0]);
    Arc::make_mut(&mut rows.services[0]).port = 1;
    let plan = diff(&desired, &rows);
    let [Command::Register(registration)] = &plan.commands[..] else { panic!("{plan:?}") };
    let addresses = &registration.service.as_ref().unwrap().tagged_addresses;
    assert!(addresses.contains_key("consul-virtual"));
}

#[test]
fn deferred_output_is_written_only_with_other_changes() {
    let mut desired = desired(&[web_definition()]);
    let rows = matching_rows(&desired);
    let check = &mut desired.checks[0];
    Arc::make_mut(&mut check.row).output = "chatty".into();
    check.output_deferred = true;
    assert_eq!(diff_summary(&desired, &rows), [""; 0]);
    desired.checks[0].output_deferred = false;
    assert_eq!(diff_summary(&desired, &rows), ["+-[service:web]"]);
    desired.checks[0].output_deferred = true;
    Arc::make_mut(&mut desired.checks[0].row).status = "critical".into();
    let plan = diff(&desired, &rows);
    let [Command::Register(registration)] = &plan.commands[..] else { panic!("{plan:?}") };
    assert_eq!(&*registration.checks[0].output, "chatty");
}

#[test]
fn overridden_tags_are_adopted_and_kept() {
    let body =
        json!({"Name": "web", "Tags": ["a"], "EnableTagOverride": true, "Check": {"TTL": "1s"}});
    let desired = desired(&[body]);
    let mut rows = matching_rows(&desired);
    Arc::make_mut(&mut rows.services[0]).tags = ["x".into()].into();
    Arc::make_mut(&mut rows.checks[0]).service_tags = ["x".into()].into();
    let plan = diff(&desired, &rows);
    assert_eq!(summary(&plan), [""; 0]);
    assert_eq!(plan.adopted_tags, [(ScopedId::in_default_namespace("web"), ["x".into()].into())]);
    Arc::make_mut(&mut rows.services[0]).port = 1;
    let plan = diff(&desired, &rows);
    let [Command::Register(registration)] = &plan.commands[..] else { panic!("{plan:?}") };
    assert_eq!(*registration.service.as_ref().unwrap().tags, ["x".into()]);
}

#[test]
fn restores_tags_without_tag_override() {
    let desired = desired(&[web_definition()]);
    let mut rows = matching_rows(&desired);
    Arc::make_mut(&mut rows.services[0]).tags = ["x".into()].into();
    let plan = diff(&desired, &rows);
    assert_eq!(
        (summary(&plan).as_slice(), plan.adopted_tags.len()),
        (&["+web[]".to_owned()][..], 0)
    );
}

#[test]
fn batches_many_checks() {
    let mut desired = desired(&[]);
    for number in 0..100 {
        let definition =
            CheckDefinition { name: format!("c{number}").into(), ..Default::default() };
        let row = Arc::new(definition.row("n", None));
        desired.checks.push(DesiredCheck { row, output_deferred: false });
    }
    let rows = CatalogRows { node: Some(Arc::new(node())), ..CatalogRows::default() };
    assert_eq!(diff(&desired, &rows).commands.len(), 2);
}

#[test]
fn matches_ids_case_insensitively() {
    let old = desired(&[web_definition()]);
    let new = desired(&[json!({"Name": "web", "ID": "WEB", "Check": {"TTL": "1s"}})]);
    assert_eq!(diff_summary(&new, &matching_rows(&old)), ["+WEB[service:WEB]"]);
}

#[test]
fn converges_with_ids_differing_only_in_case() {
    let checked = |id: &str| json!({"Name": id, "ID": id, "Check": {"TTL": "1s"}});
    let desired = desired(&[checked("web"), checked("WEB")]);
    let mut store = Store::default();
    let mut index = 0;
    apply(&mut store, &mut index, diff(&desired, &CatalogRows::default()), false);
    assert_eq!(diff_summary(&desired, &read_rows(&store)), [""; 0]);
}

#[test]
fn protects_consul_service_only_in_default_namespace() {
    let mut rows = matching_rows(&desired(&[]));
    for namespace in ["default", "team"] {
        let mut row = NodeService::new("consul".into(), "consul".into());
        row.namespace = namespace.into();
        rows.services.push(Arc::new(row));
    }
    assert_eq!(diff_summary(&desired(&[]), &rows), ["-consul/"]);
}

#[test]
fn writes_checks_per_namespace() {
    let in_team = json!({"Name": "web", "Namespace": "team", "Check": {"TTL": "1s"}});
    let desired = desired(&[web_definition(), in_team]);
    let mut rows = matching_rows(&desired);
    rows.checks.clear();
    assert_eq!(diff_summary(&desired, &rows), ["+-[service:web]", "+-[service:web]"]);
}

/// Reads the node's rows from a real store.
fn read_rows(store: &Store) -> CatalogRows {
    let scope = Scope::default();
    let node =
        query::NodeServices { scope: scope.clone(), namespace: "*".into(), node: "n".into() };
    let checks = query::NodeChecks { scope, namespace: "*".into(), node: "n".into() };
    let (node, services) = match store.query(&node) {
        Some((node, services)) => (Some(node), services),
        None => (None, Vec::new()),
    };
    let checks = store.query(&checks);
    CatalogRows { node, services, checks, is_partial: false }
}

fn apply(store: &mut Store, index: &mut u64, mut plan: Plan, backwards: bool) {
    if backwards {
        plan.commands.reverse();
    }
    for command in plan.node.into_iter().chain(plan.commands) {
        *index += 1;
        let request_id = RequestId(0, *index);
        let envelope = Envelope { format: FORMAT, now: 0, request_id, command };
        let applied = store.apply(*index, &envelope);
        assert!(!matches!(applied.reply, Reply::Rejected(_)), "{:?}", applied.reply);
    }
}

fn any_services() -> impl Strategy<Value = Vec<Value>> {
    type ServiceParams = (String, bool, u16, Vec<String>, usize, bool);
    let tags = prop::collection::vec("[xy]", 0..2);
    let params = ("[abc]", any::<bool>(), 0..3u16, tags, 0..3usize, any::<bool>());
    let id = ("[abc]", prop::sample::select(vec!["default", "team"]));
    prop::collection::btree_map(id, params, 0..4).prop_map(|services| {
        let body = |((id, namespace), params): ((String, &str), ServiceParams)| {
            let (name, upper, port, tags, checks, tag_override) = params;
            let id = if upper { id.to_uppercase() } else { id };
            let checks = vec![json!({"TTL": "1s"}); checks];
            json!({"ID": id, "Namespace": namespace, "Name": name, "Port": port, "Tags": tags, "Checks": checks,
                   "EnableTagOverride": tag_override})
        };
        services.into_iter().map(body).collect()
    })
}

proptest! {
    #[test]
    fn commands_converge_in_any_order(
        before in any_services(), after in any_services(), backwards in any::<bool>(),
    ) {
        let mut store = Store::default();
        let mut index = 0;
        let team = Namespace { name: "team".into(), ..Namespace::builtin("default") };
        let commands = vec![Command::NamespacePut { namespace: team, create: true }];
        apply(&mut store, &mut index, Plan { commands, ..Plan::default() }, false);
        apply(&mut store, &mut index, diff(&desired(&before), &CatalogRows::default()), backwards);
        let desired = desired(&after);
        let plan = diff(&desired, &read_rows(&store));
        apply(&mut store, &mut index, plan, backwards);
        let rows = read_rows(&store);
        let again = diff(&desired, &rows);
        prop_assert_eq!(summary(&again), Vec::<String>::new());
        prop_assert_eq!(rows.services.len(), desired.services.len());
        prop_assert_eq!(rows.checks.len(), desired.checks.len());
    }
}

#[test]
fn leaving_partition_removes_only_own_rows() {
    let mut rows = matching_rows(&desired(&[web_definition()]));
    let leave = |partition: &str, rows: &CatalogRows| -> Vec<String> {
        leave_partition_commands(&node(), partition, rows).iter().map(describe).collect()
    };
    assert_eq!(leave("ops", &rows), ["-/"], "must deregister the whole node");
    let consul = NodeService::new("consul".into(), "consul".into());
    rows.services.push(Arc::new(consul));
    rows.checks.push(Arc::new(HealthCheck::new("n".into(), SERF_HEALTH.into())));
    assert_eq!(leave("default", &rows), ["-web/"], "must keep the server's own rows");
    for command in leave_partition_commands(&node(), "ops", &rows) {
        let Command::Deregister(deregistration) = command else { panic!("{command:?}") };
        assert_eq!((&*deregistration.scope.partition, &*deregistration.node), ("ops", "n"));
    }
    rows.node = Some(Arc::new(Node { id: "another".into(), ..node() }));
    for partition in ["ops", "default"] {
        assert!(
            leave(partition, &rows).is_empty(),
            "must not deregister another node with the same name"
        );
    }
    assert!(leave("ops", &CatalogRows::default()).is_empty());
}
