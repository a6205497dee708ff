//! Handles invalid UTF-8. Go strings are arbitrary bytes, so Consul can store a key such as
//! `caf%E9`; Proconsul requires UTF-8.

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

use super::SnapshotImport;
use crate::consul_snapshot::{Value, kinds};

/// Maximum length of a name in a warning, in bytes before escaping.
const MAX_NAME_BYTES: usize = 256;

/// Returns the fields that identify a record of type `kind` in a warning, as pairs of a label and a
/// field path. Secrets and session IDs are never included. Returns `None` for record types that are
/// not checked for invalid UTF-8.
const fn identifying_fields(
    kind: u8,
) -> Option<&'static [(&'static str, &'static [&'static str])]> {
    Some(match kind {
        kinds::KEY => &[("key", &["Key"])],
        kinds::REGISTER => &[
            ("check", &["Check", "CheckID"]),
            ("service instance", &["Check", "ServiceID"]),
            ("service", &["Check", "ServiceName"]),
            ("service instance", &["Service", "ID"]),
            ("service", &["Service", "Service"]),
            ("node", &["Node"]),
        ],
        kinds::SESSION => &[("session on node", &["Node"])],
        kinds::VIRTUAL_ADDRESS => &[("virtual IP of service", &["Service", "ServiceName", "Name"])],
        kinds::CONFIG_ENTRY => &[("config entry", &["Name"])],
        kinds::PREPARED_QUERY => &[("prepared query", &["Name"])],
        kinds::ACL_POLICY => &[("policy", &["Name"])],
        kinds::ACL_ROLE => &[("role", &["Name"])],
        kinds::ACL_AUTH_METHOD => &[("auth method", &["Name"])],
        kinds::ACL_BINDING_RULE => &[("binding rule", &["ID"])],
        kinds::ACL_TOKEN => &[("token", &["AccessorID"])],
        _ => return None,
    })
}

impl SnapshotImport<'_> {
    /// Checks a record for invalid UTF-8, and returns `true` if the record can be restored.
    ///
    /// A record whose name is not UTF-8 is skipped, because repairing the name would change its
    /// identity. In all other fields, invalid bytes become U+FFFD, as in Consul's JSON API. Both
    /// cases produce a warning.
    pub(super) fn check_utf8(&mut self, kind: u8, row: &Value<'_>) -> bool {
        let Some(name_fields) = identifying_fields(kind) else { return true };
        let Some(field) = row.field_with_invalid_text() else { return true };
        let mut described = Vec::new();
        let mut has_valid_name = true;
        for (type_name, path) in name_fields {
            let name = path.iter().try_fold(row, |value, field| value.get(field));
            if let Some(name) = name.and_then(Value::bytes).filter(|name| !name.is_empty()) {
                has_valid_name &= std::str::from_utf8(name).is_ok();
                described.push(format!("{type_name} {}", percent_encoded(name)));
            }
        }
        let row = if described.is_empty() {
            format!("{} row", kinds::name(kind))
        } else {
            described.join(" of ")
        };
        let warn = if has_valid_name { Self::warn } else { Self::warn_loss };
        warn(
            self,
            &if has_valid_name {
                format!(
                    "changed: the {row}: invalid UTF-8 in {} was replaced",
                    percent_encoded(field)
                )
            } else {
                format!(
                    "skipped: the {row}: its name (percent-encoded here) is not UTF-8; recreate it with a UTF-8 name"
                )
            },
        );
        has_valid_name
    }
}

/// Percent-encodes `name`, truncated to `MAX_NAME_BYTES`.
fn percent_encoded(name: &[u8]) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');
    let encoded = percent_encode(&name[..name.len().min(MAX_NAME_BYTES)], ESCAPED).to_string();
    if name.len() > MAX_NAME_BYTES { format!("{encoded}...") } else { encoded }
}
