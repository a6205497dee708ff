//! Upstreams and downstreams for `/v1/internal/ui/service-topology/…`, derived from proxy
//! registrations.

use std::collections::BTreeSet;

use model::{
    CheckServiceNode, GatewayService, PeerName, Protocol, ServiceKind, Str, Tenancy,
    intention::{Intention, Service, find_match},
    tenancy::DEFAULT,
};
use serde::Serialize;

use super::ui_service::{ServiceRow, is_proxy, summarize_services};

/// The upstreams and downstreams of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceTopology {
    pub protocol: Protocol,
    pub transparent_proxy: bool,
    pub upstreams: Vec<Link>,
    pub downstreams: Vec<Link>,
    #[serde(rename = "FilteredByACLs")]
    pub(crate) filtered_by_acls: bool,
}

/// An upstream or downstream service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Link {
    #[serde(flatten)]
    service: ServiceRow,
    pub source: &'static str,
    /// The intention decision for the connection. Absent if the destination is imported, because
    /// the peer's intentions apply in that case.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub intention: Option<Decision>,
}

impl Link {
    /// Returns the name, namespace and peer of the linked service.
    pub fn service(&self) -> [&str; 3] {
        service_key(&self.service)
    }
}

/// The effect of the intentions on a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Decision {
    default_allow: bool,
    allowed: bool,
    has_permissions: bool,
    external_source: Str,
    has_exact: bool,
}

/// Catalog and intention data from which a topology is computed.
pub(crate) struct TopologyInputs<'w> {
    /// All instances, local and imported.
    pub(crate) instances: &'w [CheckServiceNode],
    /// All intentions, in precedence order.
    pub(crate) intentions: &'w [Intention<'w>],
    /// Default decision when no intention matches.
    pub(crate) default_allows: bool,
    /// Gateway-to-service links.
    pub(crate) gateways: &'w [GatewayService],
    /// Name of the local datacenter.
    pub(crate) datacenter: &'w str,
    /// The partition of all local services.
    pub(crate) partition: &'w Str,
}

/// A service: its name, namespace and peer. The peer is `""` for a local service.
type ServiceKey<'w> = [&'w str; 3];

impl TopologyInputs<'_> {
    /// Computes the topology of the service `target`, which may be imported.
    pub(crate) fn topology(&self, target: ServiceKey<'_>, protocol: Protocol) -> ServiceTopology {
        let rows = summarize_services(self.instances);
        let (mut upstreams, mut downstreams) = (BTreeSet::new(), BTreeSet::new());
        for (source, destination) in self.proxy_edges().chain(self.ingress_edges()) {
            if is_same_service(source, target) {
                upstreams.insert(destination);
            }
            if is_same_service(destination, target) {
                downstreams.insert(source);
            }
        }
        let link = |other: ServiceKey<'_>, is_upstream: bool| {
            let service = rows.iter().find(|row| is_same_service(service_key(row), other))?;
            let (source, destination) = if is_upstream { (target, other) } else { (other, target) };
            let [_, _, peer] = destination;
            let intention = peer.is_empty().then(|| self.evaluate_intentions(source, destination));
            let service = service.clone().without_list_fields();
            Some(Link { service, source: "proxy-registration", intention })
        };
        ServiceTopology {
            protocol,
            transparent_proxy: rows
                .iter()
                .any(|row| is_same_service(service_key(row), target) && row.transparent_proxy),
            upstreams: upstreams.into_iter().filter_map(|other| link(other, true)).collect(),
            downstreams: downstreams.into_iter().filter_map(|other| link(other, false)).collect(),
            filtered_by_acls: false,
        }
    }

    /// Returns a (source, destination) pair for each upstream of a local proxy.
    fn proxy_edges(&self) -> impl Iterator<Item = (ServiceKey<'_>, ServiceKey<'_>)> {
        let is_local_proxy = |instance: &&CheckServiceNode| {
            is_proxy(instance) && instance.service.peer_name.is_local()
        };
        self.instances.iter().filter(is_local_proxy).flat_map(|instance| {
            let (proxy, namespace) = (&instance.service.proxy, &*instance.service.namespace);
            let source = [&*proxy.destination_service_name, namespace, ""];
            proxy
                .upstreams
                .iter()
                .filter(|upstream| &*upstream.destination_type != "prepared_query")
                .filter(|upstream| {
                    upstream.datacenter.is_empty() || *upstream.datacenter == *self.datacenter
                })
                .filter(|upstream| {
                    let partition = &*upstream.destination_partition;
                    partition.is_empty() || *partition == **self.partition
                })
                .map(move |upstream| {
                    let (name, peer) = (&*upstream.destination_name, &*upstream.destination_peer);
                    let namespace = match &*upstream.destination_namespace {
                        "" if peer.is_empty() => namespace,
                        "" => DEFAULT,
                        named => named,
                    };
                    (source, [name, namespace, peer])
                })
        })
    }

    /// Returns a (gateway, service) pair for each ingress gateway link.
    fn ingress_edges(&self) -> impl Iterator<Item = (ServiceKey<'_>, ServiceKey<'_>)> {
        let is_ingress = |link: &&GatewayService| link.gateway_kind == ServiceKind::IngressGateway;
        let links = self.gateways.iter().filter(is_ingress);
        links.map(|GatewayService { gateway, service, .. }| {
            ([&*gateway.name, &*gateway.namespace, ""], [&*service.name, &*service.namespace, ""])
        })
    }

    /// Evaluates intentions for a connection between local services. Intentions with L7 permissions
    /// or a JWT are enforced per request.
    fn evaluate_intentions(&self, source: ServiceKey<'_>, destination: ServiceKey<'_>) -> Decision {
        let service = |[name, namespace, _]: ServiceKey<'_>| Service {
            name: name.into(),
            tenancy: Tenancy { partition: self.partition.clone(), namespace: namespace.into() },
        };
        let matched = find_match(self.intentions, &service(source), &service(destination));
        let needs_jwt = matched.is_some_and(|it| {
            it.allows() && it.entry.jwt.as_ref().is_some_and(|jwt| !jwt.providers.is_empty())
        });
        Decision {
            default_allow: self.default_allows,
            allowed: !needs_jwt && matched.map_or(self.default_allows, |it| it.allows()),
            has_permissions: needs_jwt
                || matched.is_some_and(|intention| !intention.source.permissions.is_empty()),
            external_source: matched
                .and_then(|intention| intention.entry.meta.get("external-source").cloned())
                .unwrap_or_default(),
            has_exact: matched.is_some_and(|intention| intention.is_exact()),
        }
    }
}

fn service_key(row: &ServiceRow) -> ServiceKey<'_> {
    [&row.name, &row.namespace, &row.peer_name]
}

/// Returns `true` if both keys identify the same service. Peer names are case-insensitive.
fn is_same_service([name, namespace, peer]: ServiceKey<'_>, other: ServiceKey<'_>) -> bool {
    let [other_name, other_namespace, other_peer] = other;
    name == other_name && namespace == other_namespace && PeerName::of(peer).matches(other_peer)
}

#[cfg(test)]
mod tests {
    use model::{ConfigEntry, intention::sorted_by_precedence};
    use serde_json::{Value, json};

    use super::*;

    fn instance(service: &Value) -> CheckServiceNode {
        let node = json!({"Node": "n", "Datacenter": "dc1"});
        serde_json::from_value(json!({"Node": node, "Service": service, "Checks": []})).unwrap()
    }

    fn instances() -> Vec<CheckServiceNode> {
        let upstreams = json!([
            {"DestinationName": "db"},
            {"DestinationName": "db", "DestinationPeer": "East"},
            {"DestinationName": "db", "Datacenter": "dc9"},
            {"DestinationName": "absent"},
        ]);
        [
            json!({"ID": "web", "Service": "web"}),
            json!({"ID": "web-proxy", "Service": "web-proxy", "Kind": "connect-proxy",
                "Proxy": {"DestinationServiceName": "web", "Mode": "transparent",
                    "Upstreams": upstreams}}),
            json!({"ID": "db", "Service": "db"}),
            json!({"ID": "db", "Service": "db", "PeerName": "east"}),
        ]
        .iter()
        .map(instance)
        .collect()
    }

    fn topology(name: &str, peer: &str, intentions: &[Value]) -> Value {
        let entry = |json: &Value| {
            let mut entry = ConfigEntry::decode(json).unwrap();
            entry.set_tenancy(&Tenancy::default());
            entry.normalize().unwrap();
            entry
        };
        let entries: Vec<ConfigEntry> = intentions.iter().map(entry).collect();
        let inputs = TopologyInputs {
            instances: &instances(),
            intentions: &sorted_by_precedence(&entries),
            default_allows: true,
            gateways: &[],
            datacenter: "dc1",
            partition: &"default".into(),
        };
        serde_json::to_value(inputs.topology([name, "default", peer], "tcp".into())).unwrap()
    }

    #[test]
    fn isolated_service_matches_golden() {
        let expected = json!({"Protocol": "tcp", "TransparentProxy": false, "Upstreams": [],
            "Downstreams": [], "FilteredByACLs": false});
        assert_eq!(topology("alone", "", &[]), expected);
    }

    #[test]
    fn lists_proxy_upstreams_without_intention_for_imports() {
        let web = topology("web", "", &[]);
        assert_eq!((&web["TransparentProxy"], &web["Downstreams"]), (&json!(true), &json!([])));
        let [local, imported] = web["Upstreams"].as_array().unwrap().as_slice() else {
            panic!("{web}")
        };
        assert_eq!(
            (&local["Name"], &local["Source"]),
            (&json!("db"), &json!("proxy-registration"))
        );
        let decision = json!({"DefaultAllow": true, "Allowed": true, "HasPermissions": false,
            "ExternalSource": "", "HasExact": false});
        assert_eq!(local["Intention"], decision);
        assert_eq!((&imported["PeerName"], imported.get("Intention")), (&json!("east"), None));
    }

    #[test]
    fn imported_service_lists_local_downstreams() {
        let db = topology("db", "EAST", &[]);
        assert_eq!(db["Downstreams"][0]["Name"], "web");
        assert_eq!(db["Downstreams"][0].get("Intention"), None);
    }

    #[test]
    fn most_specific_intention_wins() {
        let intentions = json!([
            {"Kind": "service-intentions", "Name": "*",
                "Sources": [{"Name": "web", "Action": "allow"}]},
            {"Kind": "service-intentions", "Name": "db", "Meta": {"external-source": "nomad"},
                "Sources": [{"Name": "web", "Peer": "east", "Action": "allow"},
                    {"Name": "web", "Action": "deny"}]},
        ]);
        let db = topology("db", "", intentions.as_array().unwrap());
        let decision = json!({"DefaultAllow": true, "Allowed": false, "HasPermissions": false,
            "ExternalSource": "nomad", "HasExact": true});
        assert_eq!(db["Downstreams"][0]["Intention"], decision);
    }

    #[test]
    fn upstream_defaults_to_source_namespace() {
        let upstreams = json!([
            {"DestinationName": "db"},
            {"DestinationName": "db", "DestinationNamespace": "default"},
            {"DestinationName": "db", "DestinationPartition": "elsewhere"},
        ]);
        let instances: Vec<CheckServiceNode> = [
            json!({"ID": "web", "Service": "web", "Namespace": "blue"}),
            json!({"ID": "web-proxy", "Service": "web-proxy", "Kind": "connect-proxy", "Namespace": "blue",
                "Proxy": {"DestinationServiceName": "web", "Upstreams": upstreams}}),
            json!({"ID": "db", "Service": "db", "Namespace": "blue"}),
            json!({"ID": "db", "Service": "db"}),
        ]
        .iter()
        .map(instance)
        .collect();
        let inputs = TopologyInputs {
            instances: &instances,
            intentions: &[],
            default_allows: true,
            gateways: &[],
            datacenter: "dc1",
            partition: &"default".into(),
        };
        let topology = |namespace| {
            serde_json::to_value(inputs.topology(["web", namespace, ""], "tcp".into())).unwrap()
        };
        let blue = topology("blue");
        let namespaces: Vec<Option<&str>> = blue["Upstreams"]
            .as_array()
            .unwrap()
            .iter()
            .map(|link| link.get("Namespace").and_then(Value::as_str))
            .collect();
        assert_eq!(namespaces, [Some("blue"), None]);
        assert_eq!(topology("default")["Upstreams"], json!([]));
    }
}
