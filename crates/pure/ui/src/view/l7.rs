//! L7 permissions in words, and the fields that edit them.

use askama::{Template, filters::HtmlSafe};
use model::config_entry::{
    Action, HeaderPermission, IntentionPermission, JwtProvider, JwtRequirement,
};

use super::joined;

const METHODS: [&str; 9] =
    ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "CONNECT", "OPTIONS", "TRACE"];

/// An intention's permissions in the order in which they are evaluated. Renders nothing for an L4
/// intention.
#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if !items.is_empty() %}<details class="permissions"><summary>{{ items.len() }} L7 permission{% if items.len() > 1 %}s{% endif %}</summary><ol class="list">{% for (action, conditions) in items %}<li><b>{{ action }}</b> if {{ conditions }}</li>{% endfor %}</ol><p>The first match decides. Other requests get the default policy.</p></details>{% endif %}"#,
    ext = "html"
)]
pub(super) struct PermissionList {
    items: Vec<(&'static str, String)>,
}

impl HtmlSafe for PermissionList {}

/// The stored permissions as JSON, and the templates from which `assets/editor/permissions.js`
/// builds their fields.
#[derive(Clone, Debug, Template)]
#[template(path = "permission_fields.html")]
pub(super) struct PermissionFields {
    json: String,
    methods: [&'static str; 9],
    is_read_only: bool,
}

impl HtmlSafe for PermissionFields {}

impl PermissionList {
    pub(super) fn new(permissions: &[IntentionPermission]) -> Self {
        let item = |permission: &IntentionPermission| {
            let action = if permission.action == Some(Action::Allow) { "Allow" } else { "Deny" };
            (action, conditions(permission).join(" and "))
        };
        Self { items: permissions.iter().map(item).collect() }
    }
}

impl PermissionFields {
    pub(super) fn new(permissions: &[IntentionPermission], is_read_only: bool) -> Self {
        let json = serde_json::to_string(permissions).unwrap_or_default();
        Self { json, methods: METHODS, is_read_only }
    }
}

fn conditions(permission: &IntentionPermission) -> Vec<String> {
    let mut conditions = Vec::new();
    if let Some(http) = &permission.http {
        let paths = [
            ("is", &http.path_exact),
            ("starts with", &http.path_prefix),
            ("matches", &http.path_regex),
        ];
        let paths = paths.into_iter().filter(|(_, path)| !path.is_empty());
        conditions.extend(paths.map(|(verb, path)| format!("the path {verb} {path}")));
        match http.methods.as_slice() {
            [] => {}
            [method] => conditions.push(format!("the method is {method}")),
            methods => conditions.push(format!("the method is one of {}", joined(methods))),
        }
        conditions.extend(http.header.iter().map(header_condition));
    }
    // Only an allow permission requires its JWT. A denial applies with or without one.
    if let Some(jwt) = permission.jwt.as_ref().filter(|jwt| !jwt.providers.is_empty())
        && permission.action == Some(Action::Allow)
    {
        conditions.push(format!("the request has {}; deny without it", describe_jwt(jwt)));
    }
    conditions
}

pub(super) fn describe_jwt(jwt: &JwtRequirement) -> String {
    let providers: Vec<String> = jwt.providers.iter().map(provider_condition).collect();
    format!("a JWT from {}", providers.join(" or "))
}

fn header_condition(header: &HeaderPermission) -> String {
    let matchers = [
        ("is", "is not", &header.exact),
        ("starts with", "does not start with", &header.prefix),
        ("ends with", "does not end with", &header.suffix),
        ("contains", "does not contain", &header.contains),
        ("matches", "does not match", &header.regex),
    ];
    let matcher = matchers.into_iter().find(|(.., value)| !value.is_empty());
    let test = match (matcher, header.invert) {
        (Some((verb, _, value)), false) | (Some((_, verb, value)), true) => {
            format!("{verb} \"{value}\"")
        }
        (None, false) => "is present".to_owned(),
        (None, true) => "is absent".to_owned(),
    };
    let case = if header.ignore_case { " (ignoring case)" } else { "" };
    format!("the header {} {test}{case}", header.name)
}

fn provider_condition(provider: &JwtProvider) -> String {
    let claims = provider.verify_claims.iter();
    let claims: Vec<String> =
        claims.map(|claim| format!("{} = \"{}\"", claim.path.join("."), claim.value)).collect();
    if claims.is_empty() {
        provider.name.to_string()
    } else {
        format!("{} ({})", provider.name, claims.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn describes_every_match_field() {
        let permission = json!({
            "Action": "allow",
            "HTTP": {"PathRegex": "/v[12]", "Methods": ["GET", "PUT"], "Header": [
                {"Name": "a", "Present": true, "Invert": true},
                {"Name": "b", "Suffix": "x", "IgnoreCase": true},
                {"Name": "c", "Contains": "y", "Invert": true},
            ]},
            "JWT": {"Providers": [
                {"Name": "okta", "VerifyClaims": [{"Path": ["perms", "role"], "Value": "admin"}]},
            ]},
        });
        assert_eq!(
            conditions(&serde_json::from_value(permission).unwrap()),
            [
                "the path matches /v[12]",
                "the method is one of GET, PUT",
                "the header a is absent",
                "the header b ends with \"x\" (ignoring case)",
                "the header c does not contain \"y\"",
                "the request has a JWT from okta (perms.role = \"admin\"); deny without it",
            ]
        );
    }
}
