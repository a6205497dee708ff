//! The named ports of a multi-port service instance.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::Str;

/// A named port in the `Ports` list of a service instance.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServicePort {
    /// Name of the port, unique within the instance.
    pub name: Str,
    /// TCP port, never 0.
    pub port: u16,
    /// `true` for the port that clients use when they do not specify a port name. Exactly one entry
    /// must be the default.
    pub default: bool,
}

/// An invalid list of named ports.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortsError {
    /// An entry's name is empty or blank.
    #[error("Ports.Name cannot be empty")]
    EmptyName,
    /// An entry has no port number.
    #[error("Ports.Port must be non-zero")]
    ZeroPort,
    /// Two entries have the same name. The error holds the first 64 characters of the name.
    #[error("Ports.Name {0:?} has to be unique")]
    DuplicateName(String),
    #[error("only one port can be marked as default")]
    MultipleDefaults,
    #[error("one of the Ports must be marked as Default")]
    NoDefault,
    /// `Port` is set and differs from the default entry in `Ports`.
    #[error("Port {port} differs from the default port in Ports ({default}); omit Port")]
    PortMismatch {
        /// The value of `Port`.
        port: u16,
        /// Port number of the default entry.
        default: u16,
    },
}

impl ServicePort {
    /// Reads `Port` and `Ports`. A missing `Port` is taken from the default entry, so that
    /// single-port clients can still reach the instance.
    pub fn read_all(fields: &mut Fields<'_, '_>) -> (u16, Vec<Self>) {
        let port = fields.number("Port");
        let ports = fields.objects("Ports", |entry| Self {
            name: entry.text("Name"),
            port: entry.number("Port"),
            default: entry.flag("Default").unwrap_or_default(),
        });
        (port_or_default(port, &ports), ports)
    }
}

/// Returns `port` if it is non-zero. Otherwise returns the default port in `ports`, or 0 if there
/// is no default.
pub(super) fn port_or_default(port: u16, ports: &[ServicePort]) -> u16 {
    let default = ports.iter().find(|entry| entry.default).filter(|_| port == 0);
    default.map_or(port, |entry| entry.port)
}

/// Validates the `Ports` list. `port` must be 0 or equal the default port in the list. An equal
/// value is allowed because API responses contain both fields.
pub fn validate_ports(port: u16, ports: &[ServicePort]) -> Result<(), PortsError> {
    let mut names = BTreeSet::new();
    let mut default = None;
    for entry in ports {
        if entry.name.trim().is_empty() {
            return Err(PortsError::EmptyName);
        }
        if entry.port == 0 {
            return Err(PortsError::ZeroPort);
        }
        if !names.insert(&*entry.name) {
            return Err(PortsError::DuplicateName(entry.name.chars().take(64).collect()));
        }
        if entry.default && default.replace(entry.port).is_some() {
            return Err(PortsError::MultipleDefaults);
        }
    }
    match default {
        None if !ports.is_empty() => Err(PortsError::NoDefault),
        Some(default) if port != 0 && port != default => {
            Err(PortsError::PortMismatch { port, default })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use crate::agent::{AgentService, ServiceDefinition};

    fn definition(body: &Value) -> Result<ServiceDefinition, String> {
        let definition = ServiceDefinition::decode(body).map_err(|error| error.to_string())?;
        definition.validate().map_err(|error| error.to_string())?;
        Ok(definition)
    }

    fn entry(name: &str, port: u16, default: bool) -> Value {
        json!({"Name": name, "Port": port, "Default": default})
    }

    #[test]
    fn default_port_is_instance_port_and_sidecar_target() {
        let ports = json!([entry("metrics", 9102, false), entry("http", 8080, true)]);
        let body = json!({"Name": "shop", "Address": "10.0.0.1", "Ports": ports,
            "Connect": {"SidecarService": {}}});
        let definition = definition(&body).unwrap();
        let row = definition.instance();
        assert_eq!((row.port, row.tagged_addresses["lan_ipv4"].port), (8080, 8080));
        assert_eq!(serde_json::to_value(&row).unwrap()["Ports"], ports);
        let sidecar = definition.sidecar().unwrap();
        assert_eq!((sidecar.proxy.local_service_port, sidecar.ports.len()), (8080, 0));
    }

    #[test]
    fn content_hash_covers_all_ports() {
        let hash = |metrics| {
            let ports = [entry("http", 8080, true), entry("metrics", metrics, false)];
            let row = definition(&json!({"Name": "shop", "Ports": ports})).unwrap().instance();
            AgentService::new(&row, &"dc1".into()).with_content_hash().content_hash
        };
        assert_ne!(hash(9102), hash(9103));
    }

    #[test]
    fn rejects_invalid_ports() {
        let http = || entry("http", 80, true);
        for (mut body, expected) in [
            (json!({"Ports": [entry(" ", 80, true)]}), "Ports.Name cannot be empty"),
            (json!({"Ports": [entry("http", 0, true)]}), "Ports.Port must be non-zero"),
            (json!({"Ports": [http(), entry("http", 81, false)]}), "\"http\" has to be unique"),
            (json!({"Ports": [http(), entry("grpc", 81, true)]}), "only one port can be marked"),
            (json!({"Ports": [entry("http", 80, false)]}), "must be marked as Default"),
            (json!({"Ports": [http()], "Port": 81}), "Port 81 differs from the default"),
            (json!({"Ports": [http()], "Kind": "mesh-gateway"}), "Ports cannot be set for a mesh"),
            (json!({"Connect": {"SidecarService": {"Ports": [http()]}}}), "Ports cannot be set"),
        ] {
            body["Name"] = "shop".into();
            let error = definition(&body).unwrap_err();
            assert!(error.contains(expected), "{body}: {error}");
        }
        definition(&json!({"Name": "shop", "Ports": [http()], "Port": 80})).unwrap();
    }

    proptest! {
        #[test]
        fn valid_list_has_one_default_equal_to_port(
            port in 0..3_u16,
            entries in prop::collection::vec(("[ ab]?", 0..3_u16, any::<bool>()), 1..4),
        ) {
            let ports: Vec<Value> = entries.iter().map(|(n, p, d)| entry(n, *p, *d)).collect();
            if let Ok(read) = definition(&json!({"Name": "shop", "Port": port, "Ports": ports})) {
                let defaults = read.ports.iter().filter(|entry| entry.default);
                prop_assert_eq!(defaults.map(|entry| entry.port).collect::<Vec<_>>(), [read.port]);
                prop_assert_ne!(read.port, 0);
            }
        }
    }
}
