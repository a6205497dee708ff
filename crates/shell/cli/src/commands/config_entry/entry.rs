//! Parses config entries from HCL or JSON, and formats them for output.

use model::{ConfigEntry, config_entry::DecodeError};
use serde_json::{Map, Value};
use syntax::{
    decoder::{Problem, Problems, is_spelling_of},
    hcl::{self, HclError, HclErrorKind},
};

use crate::commands::preview::EntryId;

/// A parsed config entry, ready to be sent to the agent.
#[derive(Debug, PartialEq)]
pub(super) struct ParsedEntry {
    pub(super) kind: String,
    /// Name of the config entry; empty if the input omits it.
    pub(super) name: String,
    /// Request body, with keys spelled as in the input. The agent accepts every key spelling that
    /// Consul accepts.
    pub(super) body: Value,
}

/// An error from parsing a config entry.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum EntryError {
    /// The input is neither HCL nor JSON.
    #[error("Failed to decode config entry input: {0}")]
    Syntax(#[from] HclError),
    /// The input is well-formed but not a valid config entry.
    #[error(transparent)]
    Invalid(#[from] DecodeError),
}

/// Config entry keys that Consul's client accepts but the cluster may not support. The CLI does not
/// reject these keys; the agent validates them.
const AGENT_VALIDATED_KEYS: &[&str] = &[
    "JWT",
    "LegacyCreateTime",
    "LegacyID",
    "LegacyMeta",
    "LegacyUpdateTime",
    "Namespace",
    "Partition",
    "Permissions",
    "SamenessGroup",
];

/// Parses a config entry from `text`, which was read from `path` (`-` for standard input).
///
/// # Errors
///
/// Error messages match Consul's and omit the file name. The exception is the error for a
/// confusable Unicode character, which Consul does not have.
pub(super) fn decode_file(path: &str, text: &str) -> Result<ParsedEntry, String> {
    decode_entry(text).map_err(|error| match error {
        EntryError::Syntax(HclError { line, column, message, kind })
            if path != "-" && kind == HclErrorKind::LookalikeCharacter =>
        {
            format!("{path}:{line}:{column}: {message}")
        }
        other => other.to_string(),
    })
}

/// Parses an entry, rejecting unknown keys.
///
/// # Errors
/// All unknown keys are reported together.
pub(super) fn decode_entry(text: &str) -> Result<ParsedEntry, EntryError> {
    let body = hcl::parse(text)?;
    match ConfigEntry::decode(&body) {
        // Send the entry even if its kind cannot be written, so that the agent reports the reason.
        Ok(_) | Err(DecodeError::Unwritable(_)) => {}
        Err(DecodeError::Problems(Problems(problems))) => {
            let unknown_locally: Vec<_> =
                problems.into_iter().filter(|p| !is_agent_validated(p)).collect();
            if !unknown_locally.is_empty() {
                return Err(DecodeError::Problems(Problems(unknown_locally)).into());
            }
        }
        Err(error) => return Err(error.into()),
    }
    let field = |name| find_key(&body, name).and_then(Value::as_str).unwrap_or_default().to_owned();
    let kind = field("Kind");
    let name = if kind == "mesh" { kind.clone() } else { field("Name") };
    Ok(ParsedEntry { kind, name, body })
}

fn is_agent_validated(problem: &Problem) -> bool {
    let Problem::UnknownKey { path, .. } = problem else { return false };
    let key = path.rsplit('.').next().unwrap_or(path);
    AGENT_VALIDATED_KEYS.iter().any(|known| is_spelling_of(key, known))
}

/// Looks up a top-level key in any spelling that Consul accepts.
fn find_key<'a>(body: &'a Value, name: &str) -> Option<&'a Value> {
    body.as_object()?.iter().find(|(key, _)| is_spelling_of(key, name)).map(|(_, value)| value)
}

impl ParsedEntry {
    pub(super) fn id(&self) -> EntryId {
        let field = |name| find_key(&self.body, name).and_then(Value::as_str).unwrap_or_default();
        EntryId {
            partition: field("Partition").to_owned(),
            namespace: field("Namespace").to_owned(),
            ..EntryId::new(&self.kind, &self.name)
        }
    }

    /// Returns a warning if the entry weakens mutual TLS.
    pub(super) fn permissive_mtls_warning(&self) -> Option<&'static str> {
        let field_matches =
            |name, value: &dyn Fn(&Value) -> bool| find_key(&self.body, name).is_some_and(value);
        let permissive = field_matches("MutualTLSMode", &|value| value == "permissive");
        let enabling = field_matches("AllowEnablingPermissiveMutualTLS", &|value| {
            value == &Value::Bool(true) || value == "true"
        });
        match self.kind.as_str() {
            "service-defaults" if permissive => Some(
                "MutualTLSMode=permissive allows inbound connections without mutual TLS. Set it \
                 to `strict` once all downstreams use mutual TLS.",
            ),
            "proxy-defaults" if permissive => Some(
                "MutualTLSMode=permissive allows inbound connections without mutual TLS for \
                 every service. Set it to `strict` here, and use `permissive` only in the \
                 service-defaults of services that need it.",
            ),
            "mesh" if enabling => Some(
                "AllowEnablingPermissiveMutualTLS=true allows proxy-defaults and \
                 service-defaults to make mutual TLS optional. Set it back to false once no more \
                 services need permissive mode.",
            ),
            _ => None,
        }
    }
}

/// Key order of an intention source in Consul's CLI output, which differs from the API's.
const SOURCE_KEY_ORDER: &[&str] =
    &["Name", "Peer", "Partition", "Namespace", "SamenessGroup", "Action", "Permissions"];

/// Prepares an entry for `config read`: removes the hash and orders keys as Consul's CLI does.
pub(super) fn prepare_for_display(mut entry: Value) -> Value {
    if let Some(object) = entry.as_object_mut() {
        object.shift_remove("Hash");
    }
    if entry["Kind"] == "service-intentions"
        && let Some(sources) = entry.get_mut("Sources").and_then(Value::as_array_mut)
    {
        for source in sources.iter_mut().filter_map(Value::as_object_mut) {
            *source = reorder_source_keys(std::mem::take(source));
        }
    }
    entry
}

fn reorder_source_keys(mut object: Map<String, Value>) -> Map<String, Value> {
    let mut ordered = Map::new();
    for key in SOURCE_KEY_ORDER {
        if let Some(value) = object.shift_remove(*key) {
            ordered.insert((*key).to_owned(), value);
        }
    }
    ordered.extend(object);
    ordered
}

#[cfg(test)]
mod tests {
    use super::{decode_entry, prepare_for_display};
    use serde_json::{Value, json};

    fn error(text: &str) -> String {
        decode_entry(text).unwrap_err().to_string()
    }

    #[test]
    fn parses_hcl_and_json_in_any_key_spelling() {
        for text in [
            "Kind = \"exported-services\"\nName = \"default\"\nServices = []",
            "kind = \"exported-services\"\nname = \"default\"",
            r#"{"Kind": "exported-services", "Name": "default"}"#,
        ] {
            let entry = decode_entry(text).unwrap();
            assert_eq!(
                (entry.kind.as_str(), entry.name.as_str()),
                ("exported-services", "default")
            );
        }
    }

    #[test]
    fn accepts_legacy_peer_name_consumer() {
        let text = "Kind = \"exported-services\"\nName = \"default\"\nServices = [ { Name = \"x\", \
                    Consumers = [ { PeerName = \"p\" } ] } ]";
        assert!(decode_entry(text).is_ok());
    }

    #[test]
    fn reports_unknown_keys_but_not_enterprise_keys() {
        let text = "Kind = \"exported-services\"\nNope = 1\nPartition = \"p\"";
        assert_eq!(error(text), "1 error occurred:\n\t* invalid config key \"Nope\"\n\n");
        let text = "Kind = \"service-intentions\"\nName = \"x\"\nSources = [ { Name = \"a\", \
                    Partition = \"q\", Action = \"allow\" } ]";
        assert!(decode_entry(text).is_ok());
    }

    #[test]
    fn validates_kind_and_defaults_mesh_name() {
        assert_eq!(error("Kind = \"nosuch\""), "invalid config entry kind: nosuch");
        assert_eq!(
            error("Name = \"x\""),
            "Payload does not contain a kind/Kind key at the top level"
        );
        let entry = decode_entry("Kind = \"mesh\"\nPeering { PeerThroughMeshGateways = true }");
        assert_eq!(entry.unwrap().name, "mesh");
    }

    #[test]
    fn warns_about_permissive_mutual_tls() {
        let permissive_mtls_warning = |text| decode_entry(text).unwrap().permissive_mtls_warning();
        let text = "Kind = \"service-defaults\"\nName = \"x\"\nmutual_tls_mode = \"permissive\"";
        assert!(permissive_mtls_warning(text).unwrap().contains("permissive"));
        assert!(
            permissive_mtls_warning("Kind = \"mesh\"\nAllowEnablingPermissiveMutualTLS = true")
                .is_some()
        );
        assert_eq!(permissive_mtls_warning("Kind = \"mesh\""), None);
    }

    #[test]
    fn syntax_errors_include_position() {
        let text = "Kind = \"exported-services\n";
        assert_eq!(
            error(text),
            "Failed to decode config entry input: At 1:26: literal not terminated"
        );
    }

    #[test]
    fn display_uses_consul_key_order_and_omits_hash() {
        let entry = json!({
            "Kind": "service-intentions",
            "Sources": [{ "Name": "a", "Action": "allow", "Type": "consul", "Peer": "p" }],
            "Hash": 16_946_917_796_445_431_506_u64,
            "CreateIndex": 1,
        });
        let text = r#"{"Kind":"service-intentions","Sources":[{"Name":"a","Peer":"p","Action":"allow","Type":"consul"}],"CreateIndex":1}"#;
        assert_eq!(prepare_for_display(entry).to_string(), text);
        assert_eq!(prepare_for_display(Value::Null), Value::Null);
    }
}
