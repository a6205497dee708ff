//! The service representation returned by `/v1/agent/services`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{AgentProxy, content_hash};
use crate::{
    NodeService, ServiceKind, ServiceName, Str,
    catalog::{Locality, ServiceAddress, ServicePort, Weights},
    shape,
};

/// A service instance registered with this agent. Field order determines JSON key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentService {
    #[serde(default, skip_serializing_if = "ServiceKind::is_empty")]
    pub kind: ServiceKind,
    /// Instance ID, unique per node.
    #[serde(rename = "ID")]
    pub id: Str,
    pub service: ServiceName,
    /// Service tags. Serialized as `[]` when empty.
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub tags: Vec<Str>,
    /// Service metadata. Serialized as `{}` when empty, unlike in the catalog.
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(default)]
    pub port: u16,
    /// Named ports; empty for an instance with at most one port.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub ports: Vec<ServicePort>,
    /// Address of the instance. If empty, clients use the node's address.
    #[serde(default)]
    pub address: Str,
    /// Unix socket path, used instead of a port.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub socket_path: Str,
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub tagged_addresses: BTreeMap<Str, ServiceAddress>,
    #[serde(default)]
    pub weights: Weights,
    /// Allows the tags to be changed directly in the catalog, without the agent reverting them.
    #[serde(default)]
    pub enable_tag_override: bool,
    /// Hash of the other fields, for `?hash=` blocking queries. Set only when reading a single
    /// service.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub content_hash: Str,
    /// Proxy configuration. Present only for proxies and gateways.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<AgentProxy>,
    /// Connect settings. Present only for Connect-native instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connect: Option<AgentConnect>,
    /// Namespace of the instance. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    /// Partition of the instance. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    #[serde(default)]
    pub datacenter: Str,
    /// Locality set on the instance. The node's locality is not used as a fallback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<AgentLocality>,
}

/// The `Locality` field of an [`AgentService`]. Both keys are serialized even when empty.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AgentLocality {
    pub region: Str,
    pub zone: Str,
}

impl From<&Locality> for AgentLocality {
    fn from(locality: &Locality) -> Self {
        Self { region: locality.region.clone(), zone: locality.zone.clone() }
    }
}

/// The `Connect` field of an [`AgentService`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AgentConnect {
    /// Always `true`, because the `Connect` object is omitted for services that are not
    /// Connect-native.
    #[serde(default)]
    pub native: bool,
}

impl AgentService {
    /// Builds the agent's view of `row`, without a content hash.
    pub fn new(row: &NodeService, datacenter: &Str) -> Self {
        let has_proxy = row.kind == ServiceKind::ConnectProxy || row.kind.is_gateway();
        Self {
            kind: row.kind.clone(),
            id: row.id.clone(),
            service: row.service.clone(),
            tags: row.tags.to_vec(),
            meta: BTreeMap::clone(&row.meta),
            port: row.port,
            ports: row.ports.clone(),
            address: row.address.clone(),
            socket_path: row.socket_path.clone(),
            tagged_addresses: row.tagged_addresses.clone(),
            weights: Weights { passing: row.weights.passing.max(1), ..row.weights },
            enable_tag_override: row.enable_tag_override,
            content_hash: "".into(),
            proxy: has_proxy.then(|| AgentProxy::from(&row.proxy)),
            connect: row.connect.native.then_some(AgentConnect { native: true }),
            namespace: row.namespace.clone(),
            partition: row.partition.clone(),
            datacenter: datacenter.clone(),
            locality: row.locality.as_ref().map(AgentLocality::from),
        }
    }

    /// Computes and sets the content hash that `/v1/agent/service/:id` returns.
    pub fn with_content_hash(mut self) -> Self {
        self.content_hash = format!("{:x}", content_hash(&self)).into();
        self
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::agent::ServiceDefinition;

    use super::*;

    fn agent_service(body: Value) -> AgentService {
        AgentService::new(&ServiceDefinition::decode(&body).unwrap().instance(), &"dc1".into())
    }

    /// Returns the registration from which the Consul 1.22 responses were recorded.
    fn backend_registration() -> Value {
        json!({
            "Name": "backend-service", "ID": "backend-1", "Port": 9001, "Address": "127.0.0.1",
            "Tags": ["v1", "primary"], "Meta": {"version": "1.2.3"},
            "Check": {"TTL": "10m", "Status": "passing"}, "Connect": {"SidecarService": {}},
        })
    }

    #[test]
    fn json_matches_consul() {
        let expected = r#"{"ID":"backend-1","Service":"backend-service","Tags":["v1","primary"],"Meta":{"version":"1.2.3"},"Port":9001,"Address":"127.0.0.1","TaggedAddresses":{"lan_ipv4":{"Address":"127.0.0.1","Port":9001},"wan_ipv4":{"Address":"127.0.0.1","Port":9001}},"Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"Datacenter":"dc1"}"#;
        let service = agent_service(backend_registration());
        let text = serde_json::to_string(&service).unwrap();
        assert_eq!(text, expected);
        assert_eq!(serde_json::from_str::<AgentService>(&text).unwrap(), service);
    }

    #[test]
    fn serializes_empty_tags_and_meta() {
        let json =
            serde_json::to_value(agent_service(json!({"Name": "db", "Port": 5432}))).unwrap();
        assert_eq!((&json["Tags"], &json["Meta"]), (&json!([]), &json!({})));
        assert_eq!(json.get("Proxy"), None);
    }

    #[test]
    fn locality_serializes_both_keys() {
        let service = agent_service(json!({"Name": "db", "Locality": {"Region": "r"}}));
        let json = serde_json::to_value(&service).unwrap();
        assert_eq!(json["Locality"], json!({"Region": "r", "Zone": ""}));
    }

    #[test]
    fn sidecar_json_matches_consul() {
        let mut sidecar =
            ServiceDefinition::decode(&backend_registration()).unwrap().sidecar().unwrap();
        sidecar.port = 21000;
        let agent_service = AgentService::new(&sidecar.instance(), &"dc1".into());
        let expected = json!({
            "DestinationServiceName": "backend-service", "DestinationServiceID": "backend-1",
            "LocalServiceAddress": "127.0.0.1", "LocalServicePort": 9001, "MeshGateway": {}, "Expose": {},
        });
        assert_eq!(serde_json::to_value(&agent_service).unwrap()["Proxy"], expected);
        assert_eq!(&*agent_service.with_content_hash().content_hash, "22c9501a16ba5a1c");
    }

    #[test]
    fn content_hashes_match_consul() {
        assert_eq!(
            &*agent_service(backend_registration()).with_content_hash().content_hash,
            "eeac2337e1e8ca21"
        );
        let foo = json!({"Name": "foo", "Tags": ["bar", "baz"], "Port": 8000});
        assert_eq!(&*agent_service(foo).with_content_hash().content_hash, "3e352f348d44f7eb");
        let mut proxy = json!({
            "Kind": "connect-proxy", "Name": "p", "Port": 21000, "Locality": {"Region": "r"},
            "Proxy": {"DestinationServiceName": "web", "Mode": "transparent"},
        });
        assert_eq!(
            &*agent_service(proxy.clone()).with_content_hash().content_hash,
            "ed1922aef6428276"
        );
        let capture = json!({"OutboundListenerPort": 808, "DialedDirectly": true});
        proxy["Proxy"]["TransparentProxy"] = capture;
        proxy["Proxy"]["AccessLogs"] =
            json!({"Enabled": true, "Type": "file", "Path": "/l", "TextFormat": "t"});
        assert_eq!(&*agent_service(proxy).with_content_hash().content_hash, "2097f0981e8e6708");
    }
}
