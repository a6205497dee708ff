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

/// Returns the label and value of each identifying field that `row` sets.
fn names<'b>(kind: u8, row: &Value<'b>) -> Vec<(&'static str, &'b [u8])> {
    let fields = identifying_fields(kind).unwrap_or_default().iter();
    let names = fields.filter_map(|(label, path)| {
        let name = path.iter().try_fold(row, |value, field| value.get(field))?.bytes()?;
        Some((*label, name))
    });
    names.filter(|(_, name)| !name.is_empty()).collect()
}

/// Names a record for a warning, as in `check disk of node a`.
pub(super) fn describe(kind: u8, row: &Value<'_>) -> String {
    let names = names(kind, row).into_iter();
    let parts: Vec<String> =
        names.map(|(label, name)| format!("{label} {}", percent_encoded(name))).collect();
    if parts.is_empty() { format!("{} row", kinds::name(kind)) } else { parts.join(" of ") }
}

impl SnapshotImport<'_> {
    /// Checks a record for invalid UTF-8, and returns `true` if the record can be restored.
    ///
    /// A record whose name is not UTF-8 is skipped, because repairing the name would change its
    /// identity. In all other fields, invalid bytes become U+FFFD, as in Consul's JSON API. Both
    /// cases produce a warning.
    pub(super) fn check_utf8(&mut self, kind: u8, row: &Value<'_>) -> bool {
        let field = identifying_fields(kind).and_then(|_| row.field_with_invalid_text());
        let Some(field) = field else { return true };
        let has_valid_name =
            names(kind, row).iter().all(|(_, name)| std::str::from_utf8(name).is_ok());
        let row = describe(kind, row);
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
