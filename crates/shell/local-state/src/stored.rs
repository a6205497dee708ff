//! Formats of the registry's files. They match Consul's, so that either program can read them.
//! They hold ACL tokens and check headers, so they are readable only by the agent's user.

use model::{
    HealthCheck, NodeService, Secret, StoredStatus, Str,
    agent::{CheckDefinition, ScopedId},
    tenancy::{DEFAULT, default_name},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Source;

/// Follows the `Source` of an instance with named ports in the mesh. Consul and releases before 0.7
/// then skip the file as invalid, instead of running the proxy against the default ports.
const MESH_PORTS_SUFFIX: &str = ", with named ports that need Proconsul 0.7";

/// A persisted service instance.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredService {
    pub(crate) row: NodeService,
    pub(crate) source: Source,
    /// The ACL token of the registration, if it had one.
    pub(crate) token: Option<Secret<String>>,
    /// `true` if the instance was registered as another instance's sidecar, and is therefore
    /// deregistered with that instance.
    pub(crate) sidecar: bool,
    /// `true` if the definition's `Tags` was `[]`. The row cannot distinguish an empty list from an
    /// absent field.
    pub(crate) has_empty_tags: bool,
}

/// A check, with its definition unless it is a maintenance check or the definition is unreadable.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredCheck {
    pub(crate) row: HealthCheck,
    pub(crate) definition: Option<CheckDefinition>,
    pub(crate) source: Source,
    /// The ACL token of the registration, if it had one.
    pub(crate) token: Option<Secret<String>>,
}

/// The persisted state of a TTL check, as of its last update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct StoredState {
    #[serde(rename = "CheckID")]
    pub(crate) check_id: Str,
    #[serde(default = "default_name", skip_serializing_if = "is_default")]
    pub(crate) namespace: Str,
    pub(crate) status: StoredStatus,
    pub(crate) output: Str,
    /// Expiry time of the last TTL update, in Unix seconds.
    pub(crate) expires: i64,
}

impl StoredState {
    pub(crate) fn id(&self) -> ScopedId {
        ScopedId { namespace: self.namespace.clone(), id: self.check_id.clone() }
    }
}

fn is_default(namespace: &Str) -> bool {
    **namespace == *DEFAULT
}

/// An error reading or decoding a registry file. The file is skipped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("failed to read the file: {0}")]
    Io(#[from] std::io::Error),
    #[error("invalid content: {0}")]
    Json(#[from] serde_json::Error),
    #[error("invalid source \"{0}\": expected \"local\" or \"remote\"")]
    Source(String),
    #[error("missing ID")]
    MissingId,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceFile<S> {
    service: S,
    #[serde(default)]
    source: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    #[serde(default)]
    locally_registered_as_sidecar: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_empty_tags: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CheckFile<C> {
    check: C,
    #[serde(default)]
    chk_type: Option<Value>,
    #[serde(default)]
    source: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<String>,
}

impl StoredService {
    pub(crate) fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let suffix = if self.row.uses_mesh_ports() { MESH_PORTS_SUFFIX } else { "" };
        serde_json::to_vec_pretty(&ServiceFile {
            service: &self.row,
            source: format!("{}{suffix}", self.source),
            token: self.token.as_ref().map(|token| token.expose().clone()),
            locally_registered_as_sidecar: self.sidecar,
            has_empty_tags: self.has_empty_tags,
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut file: ServiceFile<Value> = serde_json::from_slice(bytes)?;
        let changes = consul_format::decode::fit_numbers(&mut file.service);
        let mut row: NodeService = serde_json::from_value(file.service)?;
        for change in changes {
            tracing::warn!(service = %row.id, "a persisted number is out of range: {change}");
        }
        row.fill_default_port();
        if row.id.is_empty() {
            row.id = row.service.clone().into();
        }
        if row.id.is_empty() {
            return Err(DecodeError::MissingId);
        }
        let source = Source::parse(file.source.trim_end_matches(MESH_PORTS_SUFFIX));
        Ok(Self {
            row,
            source: source.ok_or(DecodeError::Source(file.source))?,
            token: file.token.filter(|token| !token.is_empty()).map(Secret::new),
            sidecar: file.locally_registered_as_sidecar,
            has_empty_tags: file.has_empty_tags,
        })
    }
}

/// Omits a default partition and namespace: Consul drops a check that has either field, and would
/// report its service as healthy.
fn encode_definition(definition: &CheckDefinition) -> Value {
    let mut stored = definition.to_stored();
    if let Some(fields) = stored.as_object_mut() {
        fields.retain(|name, value| {
            !matches!(&**name, "Partition" | "Namespace") || value != DEFAULT
        });
    }
    stored
}

impl StoredCheck {
    pub(crate) fn encode(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec_pretty(&CheckFile {
            check: &self.row,
            chk_type: self.definition.as_ref().map(encode_definition),
            source: self.source.as_str().to_owned(),
            token: self.token.as_ref().map(|token| token.expose().clone()),
        })
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut file: CheckFile<HealthCheck> = serde_json::from_slice(bytes)?;
        if file.check.service_id.is_empty() {
            // Node-level checks have no namespace. Normalize it here, because the file name depends
            // on it.
            file.check.namespace = default_name();
        }
        if file.check.check_id.is_empty() {
            return Err(DecodeError::MissingId);
        }
        // Keep a check whose definition is unreadable. It cannot run and so stays critical, whereas
        // its service would count as healthy without it.
        let definition = file.chk_type.as_ref().map(CheckDefinition::from_stored).transpose();
        let definition = definition.unwrap_or_else(|problem| {
            let notes = format!("This check cannot run; register it again: {problem}");
            tracing::warn!(check = %file.check.check_id, "{notes}");
            file.check.notes = notes.into();
            None
        });
        Ok(Self {
            row: file.check,
            definition,
            source: Source::parse(&file.source).ok_or(DecodeError::Source(file.source))?,
            token: file.token.filter(|token| !token.is_empty()).map(Secret::new),
        })
    }
}

#[cfg(test)]
mod tests {
    use model::agent::{CheckDefinition, ServiceDefinition};
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn round_trips_services_and_checks() {
        let definition = ServiceDefinition::decode(&json!({
            "Name": "web", "Port": 80, "Address": "10.0.0.1", "Tags": ["a"], "Meta": {"k": "v"},
            "Check": {"HTTP": "http://x", "Interval": "10s", "Header": {"Authorization": ["b"]}},
            "Proxy": {"Config": {"a": 1}},
        }));
        let definition = definition.unwrap();
        let row = definition.instance();
        let check = definition.planned_checks("n", &row).remove(0);
        let service = StoredService {
            row,
            source: Source::Api,
            token: Some(Secret::new("s".into())),
            sidecar: true,
            has_empty_tags: true,
        };
        let bytes = service.encode().unwrap();
        assert_eq!(StoredService::decode(&bytes).unwrap(), service);
        let definition = Some(check.definition);
        let check = StoredCheck {
            row: check.row,
            definition,
            source: Source::File,
            token: Some(Secret::new("c".into())),
        };
        assert_eq!(StoredCheck::decode(&check.encode().unwrap()).unwrap(), check);
    }

    #[test]
    fn older_agents_cannot_parse_the_source_of_a_proxy_with_named_ports() {
        for (proxy, is_portable) in [
            (json!({"Upstreams": [{"DestinationName": "db"}]}), true),
            (json!({"Upstreams": [{"DestinationName": "db", "DestinationPort": "admin"}]}), false),
            (json!({"LocalServicePorts": [{"Name": "a", "Port": 1, "Default": true}]}), false),
        ] {
            let definition = ServiceDefinition::decode(&json!({"Name": "p", "Proxy": proxy}));
            let row = definition.unwrap().instance();
            let service = StoredService {
                row,
                source: Source::Api,
                token: None,
                sidecar: true,
                has_empty_tags: false,
            };
            let bytes = service.encode().unwrap();
            let file: ServiceFile<Value> = serde_json::from_slice(&bytes).unwrap();
            assert_eq!(Source::parse(&file.source).is_some(), is_portable, "{proxy}");
            assert_eq!(StoredService::decode(&bytes).unwrap(), service);
        }
    }

    #[test]
    fn reads_consul_files() {
        let service = json!({
            "Token": "t0ken", "Source": "remote", "LocallyRegisteredAsSidecar": false,
            "Service": {"ID": "web-1", "Service": "web", "Tags": null, "Address": "", "Meta": null, "Port": 80,
                "Weights": {"Passing": 1, "Warning": 1}, "EnableTagOverride": false,
                "Proxy": {"Mode": "", "MeshGateway": {}, "Expose": {}}, "Connect": {}, "PeerName": "",
                "CreateIndex": 0, "ModifyIndex": 0},
        });
        let service = StoredService::decode(service.to_string().as_bytes()).unwrap();
        assert_eq!(service.token.as_ref().unwrap().expose(), "t0ken");
        assert_eq!(
            (&*service.row.id, service.row.port, service.source),
            ("web-1", 80, Source::Api)
        );
        let check = json!({
            "Check": {"Node": "n", "CheckID": "service:web-1", "Name": "c", "Status": "critical", "Notes": "",
                "Output": "", "ServiceID": "web-1", "ServiceName": "web", "ServiceTags": [], "Type": "ttl",
                "Interval": "", "Timeout": "", "ExposedPort": 0, "Definition": {}, "CreateIndex": 0,
                "ModifyIndex": 0},
            "ChkType": {"CheckID": "", "TTL": 15_000_000_000i64, "Interval": 0, "ScriptArgs": null}, "Token": "",
            "Source": "remote",
        });
        let check = StoredCheck::decode(check.to_string().as_bytes()).unwrap();
        assert_eq!(
            check.definition,
            Some(CheckDefinition::decode(&json!({"TTL": "15s"})).unwrap())
        );
    }

    #[test]
    fn omits_the_default_tenancy_from_check_definitions() {
        let encode = |name: &str| {
            let fields = json!({"Name": "default", "Partition": name, "Namespace": name});
            (encode_definition(&CheckDefinition::decode(&fields).unwrap()), fields)
        };
        assert_eq!(encode("default").0, json!({"Name": "default"}));
        let (stored, fields) = encode("team");
        assert_eq!(stored, fields);
    }

    #[test]
    fn maintenance_checks_have_no_definition() {
        let row = HealthCheck::new("n".into(), "_node_maintenance".into());
        let check = StoredCheck { row, definition: None, source: Source::File, token: None };
        assert_eq!(StoredCheck::decode(&check.encode().unwrap()).unwrap().definition, None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = StoredService::decode(&bytes);
            let _ = StoredCheck::decode(&bytes);
        }

        #[test]
        fn rejects_truncated_files(length in 0..120usize) {
            let row = NodeService::new("web".into(), "web".into());
            let bytes = StoredService { row, source: Source::Api, token: None, sidecar: false, has_empty_tags: false }.encode().unwrap();
            prop_assert!(StoredService::decode(&bytes[..length]).is_err());
        }
    }
}
