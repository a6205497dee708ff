//! Decides which named ports of an exported service its peers are told about.
//!
//! A peer calls only the ports that are announced. A mesh gateway picks any endpoint of the
//! service, and an endpoint that knows no names would serve its default port. A port is therefore
//! announced behind gateways only if every path through them ends at that port.

use std::{collections::BTreeSet, fmt};

use model::{
    NodeName, NodeService, QualifiedName, Scope, Str, Tenancy,
    catalog::{CONSUL_SERVICE_NAME, SERF_HEALTH},
    config_entry::{Entries, EntryKind, TerminatingGateway},
    mesh::{
        discovery_chain::{self, ChainTarget},
        port::{GATEWAY_META, local_names},
    },
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};

use super::{
    links::{gateway_datacenter, gateway_keys, watch_kinds},
    mesh::{export_chain, terminating_gateways},
};
use crate::{
    Reader,
    keys::{
        check_key, name_prefix, node_key, service_key, service_key_from_kind_index,
        service_key_from_name_index,
    },
};

/// Key in the `Meta` of every node that an agent has registered for itself.
const AGENT_NODE_META: &str = "consul-network-segment";

/// The named ports that a service's sidecars list, in lowercase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedPorts {
    pub by_all: BTreeSet<Str>,
    pub by_any: BTreeSet<Str>,
}

/// Collects the list of each sidecar and Connect-native instance.
impl FromIterator<BTreeSet<Str>> for ListedPorts {
    fn from_iter<I: IntoIterator<Item = BTreeSet<Str>>>(lists: I) -> Self {
        let mut lists = lists.into_iter();
        let mut by_all = lists.next().unwrap_or_default();
        let mut by_any = by_all.clone();
        for list in lists {
            by_all.retain(|name| list.contains(name));
            by_any.extend(list);
        }
        Self { by_all, by_any }
    }
}

/// The named ports of an export. Names are in lowercase.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnnouncedPorts {
    /// The ports that peers can call.
    pub names: BTreeSet<Str>,
    pub withheld: Option<WithheldPorts>,
}

/// The ports that a sidecar lists, but that peers cannot call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithheldPorts {
    /// Never empty.
    pub names: BTreeSet<Str>,
    pub reason: WithheldReason,
}

/// The reason why a call through a mesh gateway might miss its port. It displays as cause and fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WithheldReason {
    /// Another sidecar or a Connect-native instance of the service lacks the port.
    NotListedByAll,
    TerminatingGateway,
    /// The gateways pass TCP calls on to other targets than all of the service's own instances.
    Rerouted,
    /// The export is HTTP, and the agent of a mesh gateway's node is Consul or older than 0.7.
    OlderGateway {
        node: NodeName,
    },
}

impl fmt::Display for WithheldReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotListedByAll => f.write_str(
                "not all instances of the service list the port, and a mesh gateway picks any of \
                 them; give all sidecars the same ports",
            ),
            Self::TerminatingGateway => f.write_str(
                "a terminating gateway also serves the service, and has no named ports; remove the \
                 service from that gateway's entry",
            ),
            Self::Rerouted => f.write_str(
                "a mesh gateway applies the redirect, subset or failover of a TCP service to all of \
                 its ports; remove that rule, or export another name for it",
            ),
            Self::OlderGateway { node } => write!(
                f,
                "the mesh gateway on node {node} cannot select a port of an HTTP service; upgrade \
                 its agent to Proconsul 0.7 or later"
            ),
        }
    }
}

/// Returns the named ports that peers can call if `service` is exported. Without a mesh gateway,
/// each sidecar announces its own list, and the result is their union.
///
/// The result does not depend on the health of the service, and is not filtered by ACLs.
pub fn announced_ports(
    reader: &Reader<'_>,
    partition: &str,
    service: &QualifiedName,
) -> AnnouncedPorts {
    let prefix = name_prefix(&Scope::local(partition), &service.namespace, &service.name);
    let index = reader.range(&reader.store.services_by_destination, &prefix).into_iter();
    let keys = index.filter_map(|(key, _)| service_key_from_name_index(key));
    let sidecars = keys.filter_map(|key| reader.get(&reader.store.services, &key));
    sidecars
        .map(|row| local_names(row))
        .collect::<ListedPorts>()
        .announce(reader, partition, service)
}

impl ListedPorts {
    /// Returns the result of [`announced_ports`], for a caller that has read the sidecars itself.
    pub fn announce(
        self,
        reader: &Reader<'_>,
        partition: &str,
        service: &QualifiedName,
    ) -> AnnouncedPorts {
        let Self { by_all, by_any } = self;
        if by_any.is_empty() {
            return AnnouncedPorts::default();
        }
        let Some(datacenter) = gateway_datacenter(reader, partition) else {
            return AnnouncedPorts { names: by_any, withheld: None };
        };
        let (names, reason) = match reason_to_withhold_all(reader, partition, service, &datacenter)
        {
            Some(reason) => (BTreeSet::new(), reason),
            None => (by_all, WithheldReason::NotListedByAll),
        };
        let others: BTreeSet<Str> = by_any.difference(&names).cloned().collect();
        let withheld = (!others.is_empty()).then_some(WithheldPorts { names: others, reason });
        AnnouncedPorts { names, withheld }
    }
}

fn reason_to_withhold_all(
    reader: &Reader<'_>,
    partition: &str,
    service: &QualifiedName,
    datacenter: &Str,
) -> Option<WithheldReason> {
    watch_kinds(reader, partition, &[TerminatingGateway::KIND]);
    if !terminating_gateways(reader, partition, service).is_empty() {
        return Some(WithheldReason::TerminatingGateway);
    }
    let tenancy = Tenancy { partition: partition.into(), namespace: service.namespace.clone() };
    let defaults = reader.service_defaults(&tenancy, &service.name);
    if discovery_chain::protocol(defaults, reader.proxy_defaults(partition)).is_http_like() {
        // The gateway terminates TLS, and selects the port itself.
        return older_gateway(reader, partition).map(|node| WithheldReason::OlderGateway { node });
    }
    let is_whole_service = |target: &ChainTarget| {
        target.peer.is_local()
            && target.datacenter == *datacenter
            && *target.partition == *partition
            && target.namespace == service.namespace
            && target.service.matches(&service.name)
            && target.service_subset.is_empty()
    };
    let chain = export_chain(reader, partition, service, datacenter);
    let is_direct = chain.is_some_and(|chain| chain.targets.values().all(is_whole_service));
    (!is_direct).then_some(WithheldReason::Rerouted)
}

/// Returns the node of a verified mesh gateway whose agent is not known to support named ports.
pub fn older_gateway(reader: &Reader<'_>, partition: &str) -> Option<NodeName> {
    let keys = gateway_keys(reader, partition).into_iter().filter_map(service_key_from_kind_index);
    let mut older = keys.filter_map(|key| {
        let gateway = reader.get(&reader.store.services, &key)?;
        let node = reader.get(&reader.store.nodes, &key.head(3)?)?;
        (!supports_ports(reader, node, gateway)).then(|| node.node.clone())
    });
    older.next()
}

/// All servers support named ports, because the apply version admits no list before they do. They
/// configure their own gateways, and those of nodes without an agent.
fn supports_ports(reader: &Reader<'_>, node: &model::Node, gateway: &NodeService) -> bool {
    let store = reader.store;
    let has_agent = || {
        let key = check_key(&Scope::local(&node.partition), &node.node, DEFAULT, SERF_HEALTH);
        node.meta.contains_key(AGENT_NODE_META) || reader.get(&store.checks, &key).is_some()
    };
    // A server in another partition also has a node in the default one, with the `consul` service.
    let is_server = || {
        let scope = Scope::local(DEFAULT);
        let service = service_key(&scope, &node.node, DEFAULT, CONSUL_SERVICE_NAME);
        let namesake = reader.get(&store.nodes, &node_key(&scope, &node.node));
        namesake.is_some_and(|it| it.id == node.id)
            && reader.get(&store.services, &service).is_some()
    };
    gateway.meta.contains_key(GATEWAY_META) || is_server() || !has_agent()
}

#[cfg(test)]
mod tests {
    use model::ConfigEntry;
    use serde_json::{Value, json};

    use super::*;
    use crate::{APPLY_VERSION, Command, Envelope, FORMAT, Reply, RequestId, Store};

    struct Cluster(Store);

    impl Cluster {
        fn new() -> Self {
            let mut cluster = Self(Store::default());
            cluster.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
            cluster.sidecar("a", &["HTTP", "grpc"]);
            cluster
        }

        fn apply(&mut self, command: Command) {
            let index = self.0.index() + 1;
            let request_id = RequestId(index, 1);
            let envelope = Envelope { format: FORMAT, now: index, request_id, command };
            let reply = self.0.apply(index, &envelope).reply;
            assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        }

        fn register(&mut self, node: &str, meta: Value, service: Value, checks: Value) {
            let command = json!({"Register": {
                "scope": {"partition": "default", "peer": ""},
                "node": {"Node": node, "Address": "10.0.0.1", "Datacenter": "dc1", "Meta": meta},
                "service": service, "skip_node_update": false, "checks": checks,
            }});
            self.apply(serde_json::from_value(command).unwrap());
        }

        fn instance(&mut self, node: &str, service: Value) {
            self.register(node, json!({}), service, json!([]));
        }

        fn sidecar(&mut self, node: &str, names: &[&str]) {
            let port =
                |(name, it): (&&str, u16)| json!({"Name": name, "Port": it, "Default": it == 1});
            let ports: Vec<Value> = names.iter().zip(1..).map(port).collect();
            let proxy = json!({"DestinationServiceName": "api", "LocalServicePorts": ports});
            let kind = "connect-proxy";
            self.instance(node, json!({"ID": "p", "Service": "p", "Kind": kind, "Proxy": proxy}));
        }

        fn entry(&mut self, entry: Value) {
            let mut entry = ConfigEntry::decode(&entry).unwrap();
            let tenancy = Tenancy::default();
            entry.set_tenancy(&tenancy);
            entry.normalize().unwrap();
            self.apply(Command::ConfigPut { tenancy, entry, cas: None });
        }

        /// Returns the announced names, the withheld ones, and the reason.
        fn ports(&self) -> (String, String, Option<WithheldReason>) {
            let service = QualifiedName::in_default_namespace("api");
            let ports = announced_ports(&Reader::new(&self.0), DEFAULT, &service);
            let text = |names| model::mesh::port::meta_value(names).unwrap_or_default();
            let withheld = ports.withheld.as_ref();
            let others = withheld.map(|it| text(&it.names)).unwrap_or_default();
            (text(&ports.names), others, withheld.map(|it| it.reason.clone()))
        }

        #[track_caller]
        fn assert_all(&self, reason: Option<WithheldReason>) {
            let (names, others) =
                if reason.is_some() { ("", "grpc,http") } else { ("grpc,http", "") };
            assert_eq!(self.ports(), (names.into(), others.into(), reason));
        }
    }

    fn gateway(meta: Value) -> Value {
        json!({"ID": "g", "Service": "g", "Kind": "mesh-gateway", "Port": 1, "Meta": meta})
    }

    #[test]
    fn gateway_announces_only_the_ports_of_all_instances() {
        let mut cluster = Cluster::new();
        cluster.sidecar("b", &["http", "admin"]);
        assert_eq!(cluster.ports(), ("admin,grpc,http".into(), "".into(), None));
        cluster.instance("edge", gateway(json!({})));
        let reason = Some(WithheldReason::NotListedByAll);
        assert_eq!(cluster.ports(), ("http".into(), "admin,grpc".into(), reason.clone()));
        cluster.sidecar("b", &["grpc", "http"]);
        cluster.assert_all(None);
        cluster.instance("c", json!({"ID": "api", "Service": "api", "Connect": {"Native": true}}));
        cluster.assert_all(reason);
    }

    #[test]
    fn terminating_gateway_withholds_all_ports() {
        let mut cluster = Cluster::new();
        let kind = "terminating-gateway";
        cluster.instance("edge", gateway(json!({})));
        cluster.entry(json!({"Kind": kind, "Name": "out", "Services": [{"Name": "api"}]}));
        cluster.assert_all(None);
        cluster.instance("edge", json!({"ID": "out", "Service": "out", "Kind": kind, "Port": 2}));
        cluster.assert_all(Some(WithheldReason::TerminatingGateway));
    }

    #[test]
    fn resolver_withholds_the_ports_of_a_tcp_export_only() {
        let subsets = json!({"v1": {"Filter": "Service.Meta.v == 1"}});
        for (mut resolver, is_rerouted) in [
            (json!({"ConnectTimeout": "3s", "Subsets": subsets}), false),
            (json!({"DefaultSubset": "v1", "Subsets": subsets}), true),
            (json!({"Redirect": {"Service": "other"}}), true),
            (json!({"Failover": {"*": {"Service": "other"}}}), true),
            (json!({"Failover": {"*": {"Targets": [{"Peer": "east"}]}}}), true),
        ] {
            let mut cluster = Cluster::new();
            cluster.instance("edge", gateway(json!({})));
            resolver["Kind"] = "service-resolver".into();
            resolver["Name"] = "api".into();
            cluster.entry(resolver);
            cluster.assert_all(is_rerouted.then_some(WithheldReason::Rerouted));
            let config = json!({"protocol": "http"});
            cluster.entry(json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
            cluster.assert_all(None);
        }
    }

    #[test]
    fn http_export_needs_every_gateway_on_a_current_agent_or_none() {
        let mut cluster = Cluster::new();
        let agent = || json!({AGENT_NODE_META: ""});
        let older = |node: &str| Some(WithheldReason::OlderGateway { node: node.into() });
        cluster.instance("pod", gateway(json!({})));
        cluster.register("edge", agent(), gateway(json!({})), json!([]));
        cluster.assert_all(None);
        cluster.entry(json!({"Kind": "service-defaults", "Name": "api", "Protocol": "grpc"}));
        cluster.assert_all(older("edge"));
        cluster.register("edge", agent(), gateway(json!({GATEWAY_META: "true"})), json!([]));
        cluster.assert_all(None);
        let member = json!([{"Node": "s1", "CheckID": SERF_HEALTH, "Status": "passing"}]);
        cluster.register("s1", json!({}), gateway(json!({})), member);
        cluster.assert_all(older("s1"));
        cluster.instance("s1", json!({"ID": "consul", "Service": "consul"}));
        cluster.assert_all(None);
    }
}
