//! Text format of ACL tokens.

use serde_json::Value;

use super::fields::{FieldWriter, format_time, text};

/// Formats a token as text.
pub(super) fn format_token(token: &Value, meta: bool) -> String {
    let mut lines = token_header(token, meta);
    lines.write_grants(token);
    lines.finish()
}

/// Formats a token's own fields, without its linked policies, roles and identities.
pub(super) fn token_header(token: &Value, meta: bool) -> FieldWriter {
    let mut lines = FieldWriter::new("", 18);
    lines.field("AccessorID", text(token, "AccessorID"));
    lines.field("SecretID", text(token, "SecretID"));
    lines.field_if_set("Name", text(token, "Name"));
    lines.write_tenancy(token);
    lines.field("Description", text(token, "Description"));
    lines.field("Local", &token["Local"].to_string());
    let method = text(token, "AuthMethod");
    if !method.is_empty() {
        let namespace = text(token, "AuthMethodNamespace");
        lines.field("Auth Method", &format!("{method} (Namespace: {namespace})"));
    }
    lines.field("Create Time", &format_time(text(token, "CreateTime")));
    lines.field_if_set("Expiration Time", &format_time(text(token, "ExpirationTime")));
    if meta {
        lines.write_meta(token);
    }
    lines
}
