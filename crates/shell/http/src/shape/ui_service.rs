//! Service summaries for the web UI: one row per service and peer, aggregated over its instances.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    CheckServiceNode, CheckStatus, GatewayService, PeerName, ProxyMode, ServiceKind, ServiceName,
    StoredStatus, Str, catalog::CompoundServiceName,
};
use serde::Serialize;
use state::exports::ResolvedExport;

/// Summary of a local or imported service.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ServiceRow {
    #[serde(skip_serializing_if = "ServiceKind::is_typical")]
    kind: ServiceKind,
    pub(crate) name: ServiceName,
    datacenter: Str,
    tags: Option<BTreeSet<Str>>,
    nodes: Option<BTreeSet<Str>>,
    external_sources: Option<BTreeSet<Str>>,
    instance_count: usize,
    checks_passing: usize,
    checks_warning: usize,
    checks_critical: usize,
    gateway_config: GatewayConfig,
    pub(crate) transparent_proxy: bool,
    connect_native: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(crate) peer_name: PeerName,
    /// `true` if the service has a proxy. Like `connected_with_gateway`, present only in the full
    /// service list.
    #[serde(skip_serializing_if = "Option::is_none")]
    connected_with_proxy: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    connected_with_gateway: Option<bool>,
    #[serde(skip_serializing_if = "super::is_default")]
    partition: Str,
    #[serde(skip_serializing_if = "super::is_default")]
    pub(crate) namespace: Str,
}

/// Gateway-related fields in the summary of a gateway or of a linked service.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct GatewayConfig {
    /// Number of services linked to the gateway.
    #[serde(skip_serializing_if = "is_zero")]
    associated_service_count: usize,
    /// Ingress addresses at which the service is reachable from outside the mesh.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<String>,
}

const fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl ServiceRow {
    /// Returns the name of a local service, or `None` for an imported one.
    fn local_name(&self) -> Option<CompoundServiceName> {
        self.peer_name.is_local().then(|| CompoundServiceName {
            name: self.name.clone(),
            namespace: self.namespace.clone(),
            partition: self.partition.clone(),
        })
    }

    /// Clears the fields that only appear in the full service list.
    pub(crate) fn without_list_fields(self) -> Self {
        Self { connected_with_proxy: None, connected_with_gateway: None, ..self }
    }

    /// Builds the row of an exported service. As in Consul, only the name, datacenter and tenancy
    /// are populated.
    pub(crate) fn from_exported(service: &ResolvedExport, datacenter: &Str) -> Self {
        Self {
            name: service.service.clone(),
            datacenter: datacenter.clone(),
            connected_with_proxy: Some(false),
            connected_with_gateway: Some(false),
            partition: service.partition.clone(),
            namespace: service.namespace.clone(),
            ..Self::default()
        }
    }
}

/// Counts the services linked to each gateway in `rows`, and sets `connected_with_gateway` on each
/// linked service that has instances.
pub(crate) fn link_gateways(rows: &mut [ServiceRow], links: &[GatewayService]) {
    let index_by_name: BTreeMap<CompoundServiceName, usize> = rows
        .iter()
        .enumerate()
        .filter_map(|(index, row)| Some((row.local_name()?, index)))
        .collect();
    for link in links {
        let index = |name: &CompoundServiceName| index_by_name.get(name).copied();
        let Some(gateway) = index(&link.gateway).and_then(|index| rows.get_mut(index)) else {
            continue;
        };
        gateway.gateway_config.associated_service_count += 1;
        if let Some(service) = index(&link.service).and_then(|index| rows.get_mut(index)) {
            service.connected_with_gateway = Some(service.instance_count > 0);
        }
    }
}

/// Returns rows for the services linked to a gateway, including those without instances. `domains`
/// are the DNS domains, prefixed with the datacenter.
pub(crate) fn gateway_service_rows(
    instances: &[CheckServiceNode],
    links: &[GatewayService],
    domains: &[String],
) -> Vec<ServiceRow> {
    // Gateways link to the services, not to their proxies.
    let instances: Vec<CheckServiceNode> =
        instances.iter().filter(|instance| !is_proxy(instance)).cloned().collect();
    let mut rows: BTreeMap<CompoundServiceName, ServiceRow> = summarize_services(&instances)
        .into_iter()
        .filter_map(|row| Some((row.local_name()?, row)))
        .filter(|(name, _)| links.iter().any(|link| link.service == *name))
        .collect();
    for link in links {
        let CompoundServiceName { name, namespace, partition } = link.service.clone();
        let row = rows.entry(link.service.clone()).or_insert_with(|| ServiceRow {
            name,
            namespace,
            partition,
            ..ServiceRow::default()
        });
        let by_name = domains.iter().map(|domain| format!("{}.ingress.{domain}", row.name));
        let hosts: Vec<String> = if link.hosts.is_empty() {
            by_name.collect()
        } else {
            link.hosts.iter().map(ToString::to_string).collect()
        };
        let address = |host: String| format!("{}:{}", host.trim_end_matches('.'), link.port);
        let addresses = hosts.into_iter().map(address);
        for address in addresses.filter(|_| link.port != 0) {
            if !row.gateway_config.addresses.contains(&address) {
                row.gateway_config.addresses.push(address);
            }
        }
    }
    rows.into_values().map(ServiceRow::without_list_fields).collect()
}

/// A service's name, namespace and peer.
type GroupKey<'i> = (&'i ServiceName, &'i Str, &'i PeerName);

/// The instances and proxies of a service, grouped for aggregation.
#[derive(Default)]
struct ServiceGroup<'i> {
    instances: Vec<&'i CheckServiceNode>,
    proxies: Vec<&'i CheckServiceNode>,
}

/// Aggregates instances into rows, sorted by name, namespace and peer (local first). Includes
/// services that have only proxies.
pub(crate) fn summarize_services(instances: &[CheckServiceNode]) -> Vec<ServiceRow> {
    let mut groups: BTreeMap<GroupKey<'_>, ServiceGroup<'_>> = BTreeMap::new();
    for instance in instances {
        let service = &instance.service;
        let (namespace, peer) = (&service.namespace, &service.peer_name);
        let group = groups.entry((&service.service, namespace, peer)).or_default();
        group.instances.push(instance);
        if is_proxy(instance) {
            let destination = &service.proxy.destination_service_name;
            let group = groups.entry((destination, namespace, peer)).or_default();
            group.proxies.push(instance);
        }
    }
    groups.into_iter().map(|(key, group)| group.to_row(key)).collect()
}

/// Returns `true` if the instance is a sidecar proxy.
pub(crate) fn is_proxy(instance: &CheckServiceNode) -> bool {
    instance.service.kind == ServiceKind::ConnectProxy
}

impl ServiceGroup<'_> {
    fn to_row(&self, (name, namespace, peer): GroupKey<'_>) -> ServiceRow {
        let services = || self.instances.iter().map(|instance| &instance.service);
        let last = services().next_back();
        let some_instance = self.instances.last().or_else(|| self.proxies.last());
        let statuses = self.statuses();
        let count = |expected| statuses.values().filter(|actual| **actual == expected).count();
        ServiceRow {
            kind: last.map(|service| service.kind.clone()).unwrap_or_default(),
            name: name.clone(),
            datacenter: some_instance
                .map(|instance| instance.node.datacenter.clone())
                .unwrap_or_default(),
            tags: non_empty_set(services().flat_map(|service| service.tags.iter().cloned())),
            nodes: non_empty_set(
                self.instances.iter().map(|instance| instance.node.node.clone().into()),
            ),
            external_sources: non_empty_set(
                services().filter_map(|service| service.meta.get("external-source").cloned()),
            ),
            instance_count: self.instances.len(),
            checks_passing: count(CheckStatus::Passing),
            checks_warning: count(CheckStatus::Warning),
            checks_critical: count(CheckStatus::Critical),
            gateway_config: GatewayConfig::default(),
            // `true` only if all of the service's proxies are transparent. Otherwise the UI shows a
            // warning.
            transparent_proxy: !self.proxies.is_empty()
                && self
                    .proxies
                    .iter()
                    .all(|proxy| proxy.service.proxy.mode == ProxyMode::Transparent),
            connect_native: last.is_some_and(|service| service.connect.native),
            peer_name: peer.clone(),
            connected_with_proxy: Some(!self.proxies.is_empty()),
            connected_with_gateway: Some(false),
            partition: some_instance
                .map(|instance| instance.service.partition.clone())
                .unwrap_or_default(),
            namespace: namespace.clone(),
        }
    }

    /// Returns check statuses keyed by node and check ID, so that each check is counted once.
    /// Duplicates arise because all instances on a node share the node's checks, and a proxy shares
    /// the checks of its service instance.
    fn statuses(&self) -> BTreeMap<(&str, &str), CheckStatus> {
        self.instances
            .iter()
            .chain(&self.proxies)
            .flat_map(|instance| &instance.checks)
            .map(|check| ((&*check.node, &*check.check_id), parse_status(&check.status)))
            .collect()
    }
}

/// Parses a check status for UI counts. Unknown statuses, including a peer's `maintenance`, count
/// as critical.
pub(crate) fn parse_status(status: &StoredStatus) -> CheckStatus {
    CheckStatus::parse_settable(status.as_str()).unwrap_or(CheckStatus::Critical)
}

fn non_empty_set(texts: impl Iterator<Item = Str>) -> Option<BTreeSet<Str>> {
    let set: BTreeSet<Str> = texts.filter(|text| !text.is_empty()).collect();
    (!set.is_empty()).then_some(set)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn instance(node: &str, service: &Value, checks: &Value) -> CheckServiceNode {
        let checks: Vec<Value> = checks
            .as_object()
            .unwrap()
            .iter()
            .map(|(id, status)| json!({"Node": node, "CheckID": id, "Status": status}))
            .collect();
        let node = json!({"Node": node, "Datacenter": "dc1"});
        serde_json::from_value(json!({"Node": node, "Service": service, "Checks": checks})).unwrap()
    }

    #[test]
    fn counts_service_with_proxies_and_deduplicates_checks() {
        let rows = summarize_services(&[
            instance(
                "n",
                &json!({"ID": "b1", "Service": "b", "Tags": ["v1", "primary"]}),
                &json!({"serf": "passing", "b1": "passing"}),
            ),
            instance(
                "n",
                &json!({"Kind": "connect-proxy", "ID": "b1-proxy", "Service": "b-proxy",
                    "Proxy": {"DestinationServiceName": "b"}}),
                &json!({"serf": "passing", "tcp": "critical", "alias": "passing"}),
            ),
            instance(
                "n",
                &json!({"ID": "b2", "Service": "b", "Tags": ["v1"]}),
                &json!({"serf": "passing", "b2": "critical"}),
            ),
        ]);
        let expected = r#"{"Name":"b","Datacenter":"dc1","Tags":["primary","v1"],"Nodes":["n"],"ExternalSources":null,"InstanceCount":2,"ChecksPassing":3,"ChecksWarning":0,"ChecksCritical":2,"GatewayConfig":{},"TransparentProxy":false,"ConnectNative":false,"ConnectedWithProxy":true,"ConnectedWithGateway":false}"#;
        assert_eq!(serde_json::to_string(&rows[0]).unwrap(), expected);
        let proxy = serde_json::to_value(&rows[1]).unwrap();
        assert_eq!((&proxy["Kind"], &proxy["Tags"]), (&json!("connect-proxy"), &Value::Null));
        assert_eq!((&proxy["ChecksPassing"], &proxy["ChecksCritical"]), (&json!(2), &json!(1)));
    }

    #[test]
    fn imported_service_with_same_name_gets_own_row() {
        let rows = summarize_services(&[
            instance(
                "n",
                &json!({"ID": "b", "Service": "b", "PeerName": "east"}),
                &json!({"b": "maintenance"}),
            ),
            instance("n", &json!({"ID": "b", "Service": "b"}), &json!({"b": "warning"})),
        ]);
        let counts: Vec<_> = rows
            .iter()
            .map(|row| (&*row.peer_name, row.checks_warning, row.checks_critical))
            .collect();
        assert_eq!(counts, [("", 1, 0), ("east", 0, 1)]);
    }

    #[test]
    fn service_is_transparent_only_if_all_proxies_are() {
        let proxy = |id: &str, mode: &str| {
            instance(
                "n",
                &json!({"Kind": "connect-proxy", "ID": id, "Service": "p",
                    "Proxy": {"DestinationServiceName": "a", "Mode": mode}}),
                &json!({}),
            )
        };
        let (instance, other) = (proxy("1", "transparent"), proxy("2", "direct"));
        let is_transparent =
            |instances: &[CheckServiceNode]| summarize_services(instances)[0].transparent_proxy;
        assert!(is_transparent(std::slice::from_ref(&instance)));
        assert!(!is_transparent(&[instance, other.clone()]) && !is_transparent(&[other]));
    }
}
