//! Catalog health counts for `/v1/internal/ui/catalog-overview`.

use std::{collections::BTreeMap, sync::Arc};

use model::{CheckServiceNode, CheckStatus, HealthCheck, Node, Str};
use serde::Serialize;

use super::ui_service::parse_status;

/// Counts of nodes, services and checks by health status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CatalogOverview {
    /// Status counts of all nodes, as a single row.
    nodes: Vec<StatusCounts>,
    /// Status counts per service, sorted by name.
    services: Vec<StatusCounts>,
    /// Status counts per check name, sorted by name.
    checks: Vec<StatusCounts>,
}

#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct StatusCounts {
    #[serde(skip_serializing_if = "str::is_empty")]
    name: Str,
    total: usize,
    passing: usize,
    warning: usize,
    critical: usize,
}

impl StatusCounts {
    fn add(&mut self, status: CheckStatus) {
        self.total += 1;
        *match status {
            CheckStatus::Passing => &mut self.passing,
            CheckStatus::Warning => &mut self.warning,
            CheckStatus::Critical | CheckStatus::Maintenance => &mut self.critical,
        } += 1;
    }
}

impl CatalogOverview {
    /// Computes the counts. Each node and instance takes the status of its worst check.
    pub fn new(
        nodes: &[Arc<Node>],
        instances: &[CheckServiceNode],
        checks: &[Arc<HealthCheck>],
    ) -> Self {
        let mut worst_by_node: BTreeMap<&str, CheckStatus> = BTreeMap::new();
        for check in checks.iter().filter(|check| check.service_id.is_empty()) {
            let worst = worst_by_node.entry(&check.node).or_insert(CheckStatus::Passing);
            *worst = parse_status(&check.status).max(*worst);
        }
        let mut node_count = StatusCounts::default();
        for node in nodes {
            let worst = worst_by_node.get(&*node.node);
            node_count.add(worst.copied().unwrap_or(CheckStatus::Passing));
        }
        let instance_status = |instance: &CheckServiceNode| {
            let service_checks =
                instance.checks.iter().filter(|check| !check.service_id.is_empty());
            let worst = service_checks.map(|check| parse_status(&check.status)).max();
            (instance.service.service.clone().into(), worst.unwrap_or(CheckStatus::Passing))
        };
        let check_status =
            |check: &Arc<HealthCheck>| (check.name.clone(), parse_status(&check.status));
        Self {
            nodes: vec![node_count],
            services: count_by_name(instances.iter().map(instance_status)),
            checks: count_by_name(checks.iter().map(check_status)),
        }
    }
}

fn count_by_name(rows: impl Iterator<Item = (Str, CheckStatus)>) -> Vec<StatusCounts> {
    let mut counts: BTreeMap<Str, StatusCounts> = BTreeMap::new();
    for (name, status) in rows {
        counts.entry(name).or_default().add(status);
    }
    counts.into_iter().map(|(name, count)| StatusCounts { name, ..count }).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_and_instances_take_worst_status_of_own_checks() {
        let checks = json!([
            {"Node": "n", "CheckID": "serf", "Name": "Serf", "Status": "passing"},
            {"Node": "n", "CheckID": "w1", "Name": "Web", "Status": "warning", "ServiceID": "w1"},
            {"Node": "n", "CheckID": "w2", "Name": "Web", "Status": "odd", "ServiceID": "w1"},
        ]);
        let node = json!({"Node": "n"});
        let service = json!({"ID": "w1", "Service": "web"});
        let instance: CheckServiceNode =
            serde_json::from_value(json!({"Node": node, "Service": service, "Checks": checks}))
                .unwrap();
        let checks = instance.checks.clone();
        let nodes = [instance.node.clone()];
        let overview = CatalogOverview::new(&nodes, &[instance], &checks);
        let expected = r#"{"Nodes":[{"Total":1,"Passing":1,"Warning":0,"Critical":0}],"Services":[{"Name":"web","Total":1,"Passing":0,"Warning":0,"Critical":1}],"Checks":[{"Name":"Serf","Total":1,"Passing":1,"Warning":0,"Critical":0},{"Name":"Web","Total":2,"Passing":0,"Warning":1,"Critical":1}]}"#;
        assert_eq!(serde_json::to_string(&overview).unwrap(), expected);
    }
}
