//! The named ports of a multi-port service instance.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::Str;

/// Maximum number of named ports of a sidecar. With [`MAX_NAME_LENGTH`], keeps the list of their
/// names within Consul's 512 bytes for a metadata value.
pub const MAX_PORTS: usize = 16;
pub const MAX_NAME_LENGTH: usize = 30;
/// Maximum number of characters of a name that an error repeats.
const MAX_QUOTED_CHARS: usize = 64;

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
    /// A sidecar cannot offer the list in the mesh.
    #[error("{problem} (ports: {ports})")]
    Mesh {
        problem: String,
        /// The list as `NAME=PORT` pairs, shortened and escaped.
        ports: String,
    },
}

impl ServicePort {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            name: fields.text("Name"),
            port: fields.number("Port"),
            default: fields.flag("Default").unwrap_or_default(),
        }
    }
}

/// Returns `true` if `name` can select a port in the mesh: it is a DNS label of at most
/// [`MAX_NAME_LENGTH`] characters.
pub fn is_valid_name(name: &str) -> bool {
    (1..=MAX_NAME_LENGTH).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-')
}

/// Returns the cause and the fix if `name` is not [valid](is_valid_name).
pub fn name_problem(name: &str) -> Option<String> {
    (!is_valid_name(name)).then(|| {
        format!(
            "invalid port name \"{}\"; use 1 to {MAX_NAME_LENGTH} letters, digits and inner hyphens",
            quoted(name)
        )
    })
}

fn quoted(name: &str) -> String {
    name.chars().take(MAX_QUOTED_CHARS).flat_map(char::escape_debug).collect()
}

/// Validates the ports that a sidecar offers in the mesh. An empty list is valid.
///
/// # Errors
/// Returns the first problem, together with the list.
pub fn validate_mesh_ports(ports: &[ServicePort]) -> Result<(), PortsError> {
    let Some(problem) = mesh_problem(ports) else { return Ok(()) };
    let describe = |entry: &ServicePort| match &*entry.name {
        "" => entry.port.to_string(),
        name => format!("{}={}", quoted(name), entry.port),
    };
    let mut listed: Vec<String> = ports.iter().take(MAX_PORTS).map(describe).collect();
    listed.extend((ports.len() > MAX_PORTS).then(|| "...".to_owned()));
    Err(PortsError::Mesh { problem, ports: listed.join(", ") })
}

fn mesh_problem(ports: &[ServicePort]) -> Option<String> {
    if ports.len() > MAX_PORTS {
        return Some(format!("a service has at most {MAX_PORTS} ports in the mesh; remove some"));
    }
    let mut names = BTreeSet::new();
    for ServicePort { name, port, .. } in ports {
        if name.is_empty() {
            return Some(format!("port {port} has no name; name every port"));
        }
        if let Some(problem) = name_problem(name) {
            return Some(problem);
        }
        if !names.insert(name.to_ascii_lowercase()) {
            return Some(format!("the port name \"{name}\" is repeated; use each name once"));
        }
        if *port == 0 {
            return Some(format!("the port \"{name}\" has no number; use 1 to 65535"));
        }
    }
    let defaults = ports.iter().filter(|entry| entry.default).count();
    (!ports.is_empty() && defaults != 1)
        .then(|| format!("{defaults} ports are marked as the default; mark exactly one"))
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
            return Err(PortsError::DuplicateName(
                entry.name.chars().take(MAX_QUOTED_CHARS).collect(),
            ));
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
        assert_eq!(sidecar.proxy.local_service_ports, []);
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
        ] {
            body["Name"] = "shop".into();
            let error = definition(&body).unwrap_err();
            assert!(error.contains(expected), "{body}: {error}");
        }
        definition(&json!({"Name": "shop", "Ports": [http()], "Port": 80})).unwrap();
    }

    fn proxy(mut settings: Value) -> Value {
        settings["DestinationServiceName"] = "shop".into();
        json!({"Kind": "connect-proxy", "Name": "p", "Port": 20000, "Proxy": settings})
    }

    fn upstream(port: &str, bind: u16) -> Value {
        json!({"DestinationName": "api", "DestinationPort": port, "LocalBindPort": bind})
    }

    #[test]
    fn every_form_of_a_sidecars_list_keeps_its_own_port_and_fills_the_local_one() {
        let ports = json!([entry("grpc", 9002, false), entry("http", 9001, true)]);
        let listed = proxy(json!({"LocalServicePorts": ports}));
        let with_ports = |mut body: Value| {
            body["Ports"] = ports.clone();
            body
        };
        let nested = |sidecar: Value| {
            let connect = json!({"SidecarService": sidecar});
            let parent = json!({"Name": "shop", "SocketPath": "/run/shop", "Connect": connect});
            definition(&parent).unwrap().sidecar().unwrap()
        };
        for read in [
            definition(&listed).unwrap(),
            definition(&with_ports(listed.clone())).unwrap(),
            definition(&with_ports(proxy(json!({})))).unwrap(),
            nested(json!({"Port": 20000, "Ports": ports})),
            nested(json!({"port": 20000, "proxy": {"local_service_ports": ports}})),
        ] {
            let row = read.instance();
            assert_eq!((row.port, row.ports.len(), row.proxy.local_service_port), (20000, 0, 9001));
            assert!(row.uses_mesh_ports());
            let shown = serde_json::to_value(AgentService::new(&row, &"dc1".into())).unwrap();
            assert_eq!(shown["Proxy"]["LocalServicePorts"], ports);
        }
        assert_eq!(nested(json!({"Ports": ports})).port, 0);
    }

    #[test]
    fn rejects_invalid_mesh_ports_in_one_line() {
        let http = || entry("http", 80, true);
        let list = |other: Value| proxy(json!({"LocalServicePorts": [http(), other]}));
        let many: Vec<Value> = (1..=17).map(|it| entry(&format!("p{it}"), it, it == 1)).collect();
        let of_kind = |kind: &str| json!({"Kind": kind, "Name": "g", "Port": 1, "Proxy": {"LocalServicePorts": [http()]}});
        let mut both = list(entry("grpc", 81, false));
        both["Ports"] = json!([http()]);
        let mut query = upstream("grpc", 1);
        query["DestinationType"] = "prepared_query".into();
        for (body, expected) in [
            (list(entry("", 81, false)), "81 has no name; name every port (ports: http=80, 81)"),
            (list(entry("HTTP", 81, false)), "use each name once (ports: http=80, HTTP=81)"),
            (list(entry("a\nb", 81, false)), "inner hyphens (ports: http=80, a\\nb=81)"),
            (list(entry("a,b", 81, false)), "invalid port name \"a,b\""),
            (list(entry(&"a".repeat(31), 81, false)), "invalid port name"),
            (list(entry("grpc", 0, false)), "\"grpc\" has no number"),
            (list(entry("grpc", 81, true)), "2 ports are marked as the default"),
            (proxy(json!({"LocalServicePorts": [entry("a", 1, false)]})), "0 ports are marked"),
            (proxy(json!({"LocalServicePorts": many})), "p16=16, ...)"),
            (proxy(json!({"LocalServicePorts": [http()], "LocalServicePort": 81})), "81 differs"),
            (
                proxy(json!({"LocalServicePorts": [http()], "LocalServiceSocketPath": "/s"})),
                "cannot be combined with Proxy.LocalServiceSocketPath",
            ),
            (both, "Ports differs from Proxy.LocalServicePorts"),
            (of_kind("mesh-gateway"), "only for a connect-proxy"),
            (of_kind("terminating-gateway"), "only for a connect-proxy"),
            (of_kind(""), "only for a connect-proxy"),
            (proxy(json!({"Upstreams": [upstream("a.b", 1)]})), "invalid port name \"a.b\""),
            (proxy(json!({"Upstreams": [query]})), "a prepared query has no named ports"),
            (proxy(json!({"Upstreams": [upstream("a", 1), upstream("A", 2)]})), "port=\"a\"]"),
        ] {
            let error = definition(&body).unwrap_err();
            assert!(error.contains(expected), "{body}: {error}");
        }
    }

    #[test]
    fn ports_distinguish_upstreams_and_content_hashes() {
        let hashes = [
            json!({"LocalServicePort": 80}),
            json!({"LocalServicePorts": [entry("http", 80, true)]}),
            json!({"LocalServicePorts": [entry("web", 80, true)]}),
            json!({"Upstreams": [upstream("", 1)]}),
            json!({"Upstreams": [upstream("http", 1)]}),
            json!({"Upstreams": [upstream("grpc", 1)]}),
            json!({"Upstreams": [upstream("", 1), upstream("http", 2), upstream("grpc", 3)]}),
        ]
        .map(|settings| {
            let row = definition(&proxy(settings)).unwrap().instance();
            AgentService::new(&row, &"dc1".into()).with_content_hash().content_hash
        });
        assert_eq!(hashes.iter().collect::<std::collections::BTreeSet<_>>().len(), hashes.len());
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
