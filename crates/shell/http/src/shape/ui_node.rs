//! UI representation of a node, with its service instances and checks.

use std::{collections::BTreeMap, sync::Arc};

use model::{CheckServiceNode, HealthCheck, Node, NodeName, NodeService, Nullable, PeerName, Str};
use serde::{Serialize, Serializer};
use syntax::filter::{
    Field,
    Kind::{self, List, Map, Object},
};

use super::null_when_empty::NullWhenEmpty;
use crate::filter::fields::{HEALTH_CHECK, NODE_SERVICE};

const STRING: Kind = Kind::String;

/// Filterable fields of a `/v1/internal/ui/nodes` row.
pub const NODE_ROW: &[Field] = &[
    Field::new("ID", STRING),
    Field::new("Node", STRING),
    Field::new("Partition", STRING),
    Field::new("PeerName", STRING),
    Field::new("Address", STRING),
    Field::new("TaggedAddresses", Map(&STRING)),
    Field::new("Meta", Map(&STRING)),
    Field::new("Services", List(&Object(NODE_SERVICE))),
    Field::new("Checks", List(&Object(HEALTH_CHECK))),
];

/// A local or imported node with its service instances and checks.
#[derive(Clone, Debug)]
pub struct NodeRow {
    pub node: Arc<Node>,
    pub services: Vec<Arc<NodeService>>,
    pub checks: Vec<Arc<HealthCheck>>,
}

impl NodeRow {
    /// Builds a row. Instances and checks are sorted by ID.
    pub fn new(
        node: Arc<Node>,
        mut services: Vec<Arc<NodeService>>,
        mut checks: Vec<Arc<HealthCheck>>,
    ) -> Self {
        services.sort_by(|a, b| a.id.cmp(&b.id));
        checks.sort_by(|a, b| a.check_id.cmp(&b.check_id));
        Self { node, services, checks }
    }
}

/// Groups instances and checks by node, preserving the order of `nodes`.
pub fn group_by_node(
    nodes: Vec<Arc<Node>>,
    instances: Vec<CheckServiceNode>,
    checks: Vec<Arc<HealthCheck>>,
) -> Vec<NodeRow> {
    let mut services_by_node: BTreeMap<(PeerName, NodeName), Vec<Arc<NodeService>>> =
        BTreeMap::new();
    for CheckServiceNode { node, service, .. } in instances {
        services_by_node
            .entry((node.peer_name.clone(), node.node.clone()))
            .or_default()
            .push(service);
    }
    let mut checks_by_node: BTreeMap<(PeerName, NodeName), Vec<Arc<HealthCheck>>> = BTreeMap::new();
    for check in checks {
        checks_by_node
            .entry((check.peer_name.clone(), check.node.clone()))
            .or_default()
            .push(check);
    }
    let row = |node: Arc<Node>| {
        let key = (node.peer_name.clone(), node.node.clone());
        let services = services_by_node.remove(&key).unwrap_or_default();
        NodeRow::new(node, services, checks_by_node.remove(&key).unwrap_or_default())
    };
    nodes.into_iter().map(row).collect()
}

/// Serialized form of a [`NodeRow`], with the fields in output order. Like [`Node`], it omits a
/// default partition and an empty peer name.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NodeRowJson<'r> {
    #[serde(rename = "ID")]
    id: &'r str,
    node: &'r str,
    #[serde(skip_serializing_if = "super::is_default")]
    partition: &'r str,
    #[serde(skip_serializing_if = "str::is_empty")]
    peer_name: &'r str,
    address: &'r str,
    tagged_addresses: &'r Nullable<BTreeMap<Str, Str>>,
    meta: &'r Nullable<BTreeMap<Str, Str>>,
    services: Vec<NullWhenEmpty<'r, NodeService>>,
    checks: Vec<NullWhenEmpty<'r, HealthCheck>>,
}

impl Serialize for NodeRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let node = &*self.node;
        let services = self.services.iter().map(|row| {
            let is_empty = row.tags.is_empty();
            NullWhenEmpty { row: &**row, field_name: "Tags", is_empty }
        });
        let checks = self.checks.iter().map(|row| {
            let is_empty = row.service_tags.is_empty();
            NullWhenEmpty { row: &**row, field_name: "ServiceTags", is_empty }
        });
        let serialized = NodeRowJson {
            id: &node.id,
            node: &node.node,
            partition: &node.partition,
            peer_name: &node.peer_name,
            address: &node.address,
            tagged_addresses: &node.tagged_addresses,
            meta: &node.meta,
            services: services.collect(),
            checks: checks.collect(),
        };
        serialized.serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use syntax::filter::Filter;

    use super::*;

    fn instance(peer: &str, id: &str, tags: &Value) -> CheckServiceNode {
        let node = json!({"ID": "1", "Node": "n", "Datacenter": "dc1", "PeerName": peer});
        let service = json!({"ID": id, "Service": "web", "Tags": tags, "PeerName": peer});
        serde_json::from_value(json!({"Node": node, "Service": service, "Checks": []})).unwrap()
    }

    fn check(peer: &str, id: &str) -> Arc<HealthCheck> {
        let json = json!({"Node": "n", "CheckID": id, "PeerName": peer});
        Arc::new(serde_json::from_value(json).unwrap())
    }

    fn sample_rows() -> Vec<NodeRow> {
        let instances = vec![
            instance("", "b", &json!([])),
            instance("", "a", &json!(["v1"])),
            instance("east", "c", &json!([])),
        ];
        let nodes = vec![instances[0].node.clone(), instances[2].node.clone()];
        group_by_node(nodes, instances, vec![check("east", "z"), check("", "y"), check("", "x")])
    }

    #[test]
    fn separates_same_named_nodes_by_peer() {
        let serialized = serde_json::to_value(sample_rows()).unwrap();
        let ids = |row: usize, list: &str, id: &str| -> Vec<String> {
            let rows = serialized[row][list].as_array().unwrap();
            rows.iter().map(|row| row[id].as_str().unwrap().to_owned()).collect()
        };
        assert_eq!(
            (ids(0, "Services", "ID"), ids(1, "Services", "ID")),
            (vec!["a".into(), "b".into()], vec!["c".into()])
        );
        assert_eq!(ids(0, "Checks", "CheckID"), ["x", "y"]);
        assert_eq!(ids(1, "Checks", "CheckID"), ["z"]);
    }

    #[test]
    fn json_matches_golden() {
        let serialized = serde_json::to_value(sample_rows()).unwrap();
        let keys = |row: &Value| row.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
        let local = ["ID", "Node", "Address", "TaggedAddresses", "Meta", "Services", "Checks"];
        assert_eq!(keys(&serialized[0]), local);
        assert_eq!(serialized[1]["PeerName"], "east");
        assert_eq!(serialized[0]["Services"][0]["Tags"], json!(["v1"]));
        assert_eq!(serialized[0]["Services"][1]["Tags"], Value::Null);
        assert_eq!(serialized[0]["Checks"][0]["ServiceTags"], Value::Null);
    }

    #[test]
    fn filter_matches_nested_services_and_checks() {
        let matches = |expression: &str| {
            let filter = Filter::new(expression, NODE_ROW).unwrap();
            let row = serde_json::to_value(&sample_rows()[0]).unwrap();
            filter.matches(&row)
        };
        assert!(matches("v1 in Services.Tags and Checks.CheckID == x"));
        assert!(!matches("Services.ID == c") && !matches("PeerName == east"));
    }
}
