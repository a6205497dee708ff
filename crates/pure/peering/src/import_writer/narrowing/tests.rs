//! Tests that importing full updates and importing only their differences produce identical stores.

use std::sync::Arc;

use model::{HealthCheck, Node, NodeService, peering::StoredPeering};
use proptest::prelude::*;
use serde_json::json;
use state::{APPLY_VERSION, Envelope, FORMAT, Reply, RequestId, query};

use super::*;

/// A store with one peering, and the import epoch of its stream.
struct Cluster {
    store: Store,
    epoch: u64,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self { store: Store::default(), epoch: 0 };
        let peering = StoredPeering {
            peering: serde_json::from_value(json!({"ID": "id", "Name": "east"})).unwrap(),
            manual_addresses: Vec::new(),
            live: None,
        };
        let establishment = model::Secret::new("token".to_owned());
        cluster.apply(Command::PeeringGenerate { peering, establishment });
        let begin = Command::ImportBegin { id: "id".into(), peer_id: None };
        let Reply::Index(epoch) = cluster.apply(begin) else { panic!("no epoch") };
        cluster.epoch = epoch;
        cluster
    }

    fn apply(&mut self, command: Command) -> Reply {
        let index = self.store.index() + 1;
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: index, request_id, command };
        let reply = self.store.apply(index, &envelope).reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    fn import_command(&self, name: &str, instances: Vec<CheckServiceNode>) -> Command {
        let service = ImportedService {
            namespace: "default".into(),
            name: name.into(),
            instances,
            from: None,
            until: None,
        };
        Command::ReplaceImported { id: "id".into(), epoch: self.epoch, services: vec![service] }
    }

    /// Returns all imported rows, along with the Raft indexes reported by the service and node list
    /// queries.
    fn imported_rows(&self) -> (Option<Vec<CheckServiceNode>>, Vec<u64>) {
        let all = query::ImportedInstances {
            partition: "default".into(),
            namespace: model::tenancy::ALL_NAMESPACES.into(),
            peer: "east".into(),
        };
        let scope = Scope::peer("default", "east");
        let query_for = |name: &str| ServiceQuery {
            scope: scope.clone(),
            namespace: "default".into(),
            name: name.into(),
            connect: false,
            tags: Vec::new(),
        };
        let nodes = self.store.query_tracked(&query::NodeList { scope: scope.clone() }).1;
        let indexes = [
            self.store.query_tracked(&query_for("web")).1,
            self.store.query_tracked(&query_for("api")).1,
            nodes,
        ];
        (self.store.query(&all), indexes.into())
    }
}

/// A test instance, identified by node and number. The other fields vary between updates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Instance {
    node: u8,
    number: u8,
    address: u8,
    tag: u8,
    status: u8,
    node_check: Option<u8>,
}

fn row(name: &str, instance: &Instance) -> CheckServiceNode {
    let Instance { node, number, address, tag, status, node_check } = instance;
    let node: Node = serde_json::from_value(json!({
        // Make some node names prefixes of others.
        "Node": format!("N{:02}{}", node / 2, if node % 2 == 0 { "" } else { "x" }),
        "Address": format!("10.0.0.{address}"),
        "Datacenter": "dc1",
        "Partition": "default",
        "PeerName": "east",
    }))
    .unwrap();
    let mut service = NodeService::new(format!("{name}-{number}").into(), name.into());
    service.tags = vec![format!("v{tag}").into()];
    service.peer_name = "east".into();
    let check = |id: String, service_id: &str, status: u8| {
        let mut check = HealthCheck::new(node.node.clone(), id.into());
        check.service_id = service_id.into();
        check.status = ["passing", "critical"][usize::from(status % 2)].into();
        check.peer_name = "east".into();
        Arc::new(check)
    };
    let mut checks = vec![check(format!("s:{}", service.id), &service.id, *status)];
    checks.extend(node_check.map(|status| check("n".into(), "", status)));
    checks.sort_by(|a, b| a.check_id.cmp(&b.check_id));
    CheckServiceNode { node: Arc::new(node), service: Arc::new(service), checks }
}

/// Builds catalog rows in the form that the link produces: sorted, with instances on the same node
/// sharing one node row.
fn rows(name: &str, instances: &[Instance]) -> Vec<CheckServiceNode> {
    let mut by_key = BTreeMap::new();
    let mut nodes = BTreeMap::new();
    for instance in instances {
        let mut row = row(name, instance);
        let node = nodes.entry(instance.node).or_insert_with(|| row.node.clone());
        row.node = Arc::clone(node);
        by_key.entry((instance.node, instance.number)).or_insert(row);
    }
    by_key.into_values().collect()
}

fn instance() -> impl Strategy<Value = Instance> {
    let node_check = prop_oneof![2 => Just(None), 1 => (0u8..2).prop_map(Some)];
    (0u8..12, 0u8..2, 0u8..2, 0u8..2, 0u8..2, node_check).prop_map(
        |(node, number, address, tag, status, node_check)| Instance {
            node,
            number,
            address,
            tag,
            status,
            node_check,
        },
    )
}

/// Generates an update: the service it affects, the removed instances, and the added or changed
/// ones.
fn arb_update() -> impl Strategy<Value = (bool, Vec<(u8, u8)>, Vec<Instance>)> {
    let removed = prop::collection::vec((0u8..12, 0u8..2), 0..3);
    (any::<bool>(), removed, prop::collection::vec(instance(), 0..3))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn narrowed_import_is_equivalent_to_full_import(
        start in prop::collection::vec(instance(), 0..24),
        messages in prop::collection::vec(arb_update(), 1..30),
    ) {
        let (mut full, mut narrow) = (Cluster::new(), Cluster::new());
        let mut narrowing = Narrowing::new("default", "east");
        let mut sent = BTreeMap::from([(true, start.clone()), (false, start)]);
        for (is_web, removed, changed) in messages {
            let name = if is_web { "web" } else { "api" };
            let instances = sent.get_mut(&is_web).unwrap();
            let replaced = |query_for: &Instance| {
                removed.contains(&(query_for.node, query_for.number))
                    || changed.iter().any(|new| (new.node, new.number) == (query_for.node, query_for.number))
            };
            instances.retain(|instance| !replaced(instance));
            instances.splice(0..0, changed);
            let command = full.import_command(name, rows(name, instances));
            let narrowed = narrowing.narrow(&command, &narrow.store);
            narrow.apply(narrowed.unwrap_or_else(|| command.clone()));
            full.apply(command);
            prop_assert_eq!(full.imported_rows(), narrow.imported_rows());
        }
    }
}

fn services(command: Option<Command>) -> Option<Vec<ImportedService>> {
    match command {
        Some(Command::ReplaceImported { services, .. }) => Some(services),
        None => None,
        Some(other) => panic!("{other:?}"),
    }
}

fn web_instances(changed: u8) -> Vec<CheckServiceNode> {
    let tag = |node| u8::from(node < changed);
    let instance = |node| Instance {
        node,
        number: 0,
        address: 0,
        tag: tag(node / 2),
        status: 0,
        node_check: None,
    };
    rows("web", &(0..22).map(|number| instance(2 * number)).collect::<Vec<_>>())
}

#[test]
fn writes_only_the_changed_instance() {
    let mut cluster = Cluster::new();
    let mut narrowing = Narrowing::new("default", "east");
    let first = cluster.import_command("web", web_instances(0));
    assert_eq!(
        narrowing.narrow(&first, &cluster.store),
        None,
        "the first update must be written in full"
    );
    cluster.apply(first);
    let again = cluster.import_command("web", web_instances(0));
    assert_eq!(services(narrowing.narrow(&again, &cluster.store)), Some(Vec::new()));
    let change = cluster.import_command("web", web_instances(1));
    let parts = services(narrowing.narrow(&change, &cluster.store)).unwrap();
    let [ImportedService { instances, from, until, .. }] = &parts[..] else { panic!("{parts:?}") };
    assert_eq!(instances[..], web_instances(1)[..1]);
    assert_eq!(*from, Some(("n00".into(), "".into())));
    assert_eq!(*until, Some(("n00\0".into(), "".into())));
    let change = cluster.import_command("web", web_instances(22));
    assert_eq!(
        narrowing.narrow(&change, &cluster.store),
        None,
        "an update that changes every instance must be written in full"
    );
}

#[test]
fn ignores_local_virtual_address_when_comparing() {
    let mut cluster = Cluster::new();
    cluster.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
    let sidecars = |changed| {
        let mut rows = web_instances(changed);
        for service in rows.iter_mut().map(|row| Arc::make_mut(&mut row.service)) {
            service.kind = "connect-proxy".into();
            service.proxy.destination_service_name = "shop".into();
        }
        rows
    };
    let mut narrowing = Narrowing::new("default", "east");
    let first = cluster.import_command("web", sidecars(0));
    assert_eq!(narrowing.narrow(&first, &cluster.store), None);
    cluster.apply(first);
    let change = cluster.import_command("web", sidecars(1));
    let parts = services(narrowing.narrow(&change, &cluster.store)).unwrap();
    assert_eq!(parts[0].instances[..], sidecars(1)[..1]);
}

#[test]
fn writes_in_full_once_a_quarter_is_replaced() {
    let mut cluster = Cluster::new();
    let mut narrowing = Narrowing::new("default", "east");
    for changed in 0..=20 {
        let full = cluster.import_command("web", web_instances(changed));
        let narrowed = narrowing.narrow(&full, &cluster.store);
        let is_full = narrowed.is_none();
        // Five of 22 instances is less than a quarter; the sixth replacement exceeds it and
        // triggers a full write.
        assert_eq!(is_full, changed % 6 == 0, "{changed}");
        cluster.apply(narrowed.unwrap_or(full));
    }
}

#[test]
fn removal_writes_only_the_affected_node() {
    let mut cluster = Cluster::new();
    let mut narrowing = Narrowing::new("default", "east");
    let first = cluster.import_command("web", web_instances(0));
    assert_eq!(narrowing.narrow(&first, &cluster.store), None);
    cluster.apply(first);
    let fewer = cluster.import_command("web", web_instances(0).split_off(1));
    let narrowed = narrowing.narrow(&fewer, &cluster.store).unwrap();
    assert_eq!(services(Some(narrowed.clone())).unwrap()[0].instances, []);
    cluster.apply(narrowed);
    let (Some(rows), _) = cluster.imported_rows() else { panic!("no rows") };
    assert_eq!(rows.len(), 21);
}

#[test]
fn multi_service_command_is_not_narrowed() {
    let (mut full, mut narrow) = (Cluster::new(), Cluster::new());
    let mut narrowing = Narrowing::new("default", "east");
    // The second batch holds a change followed by its reversal. Compared with the store alone, the
    // reversal would look like a no-op.
    for messages in [vec![web_instances(0)], vec![web_instances(1), web_instances(0)]] {
        let services = messages.into_iter().map(|instances| ImportedService {
            namespace: "default".into(),
            name: "web".into(),
            instances,
            from: None,
            until: None,
        });
        let (id, services) = ("id".into(), services.collect());
        let command = Command::ReplaceImported { id, epoch: full.epoch, services };
        let narrowed = narrowing.narrow(&command, &narrow.store);
        narrow.apply(narrowed.unwrap_or_else(|| command.clone()));
        full.apply(command);
        assert_eq!(full.imported_rows(), narrow.imported_rows());
    }
}

#[test]
fn removed_services_are_no_longer_tracked() {
    let cluster = Cluster::new();
    let mut narrowing = Narrowing::new("default", "east");
    for name in ["web", "Web-sidecar-proxy", "api", "api-sidecar-proxy"] {
        narrowing.narrow(&cluster.import_command(name, web_instances(0)), &cluster.store);
    }
    for name in ["API", "api-sidecar-proxy"] {
        assert_eq!(
            narrowing.narrow(&cluster.import_command(name, Vec::new()), &cluster.store),
            None
        );
    }
    let tracked: Vec<&str> = narrowing.full_writes.keys().map(|name| &*name.name).collect();
    assert_eq!(tracked, ["web", "web-sidecar-proxy"]);
}
