//! Text format of ACL tokens.

use serde_json::Value;

use super::fields::{Lines, text, time};

/// Formats a token as text.
pub(super) fn token(token: &Value, meta: bool) -> String {
    let mut lines = head(token, meta);
    lines.grants(token);
    lines.finish()
}

/// Formats a token's own fields, without its linked policies, roles and identities.
pub(super) fn head(token: &Value, meta: bool) -> Lines {
    let mut lines = Lines::new("", 18);
    lines.field("AccessorID", text(token, "AccessorID"));
    lines.field("SecretID", text(token, "SecretID"));
    lines.field_if_any("Name", text(token, "Name"));
    lines.place(token);
    lines.field("Description", text(token, "Description"));
    lines.field("Local", &token["Local"].to_string());
    let method = text(token, "AuthMethod");
    if !method.is_empty() {
        let place = text(token, "AuthMethodNamespace");
        lines.field("Auth Method", &format!("{method} (Namespace: {place})"));
    }
    lines.field("Create Time", &time(text(token, "CreateTime")));
    lines.field_if_any("Expiration Time", &time(text(token, "ExpirationTime")));
    if meta {
        lines.meta(token);
    }
    lines
}
