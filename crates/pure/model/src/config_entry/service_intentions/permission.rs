//! L7 intention permissions, which match HTTP requests by path, headers, method and JWT.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{Action, JwtRequirement};
use crate::{
    Str,
    config_entry::{
        reading::read_bool,
        validation::{InvalidEntry, reject},
    },
    shape,
};

/// Valid HTTP methods.
pub(in crate::config_entry) const HTTP_METHODS: [&str; 9] =
    ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "CONNECT", "OPTIONS", "TRACE"];

/// An L7 permission, which allows or denies matching HTTP requests.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IntentionPermission {
    /// Action for matching requests. Always `Some` in a valid entry.
    pub action: Option<Action>,
    /// Match conditions. Always set and non-empty in a valid entry.
    #[serde(rename = "HTTP", skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpPermission>,
    /// Additional JWT requirement for matching requests.
    #[serde(rename = "JWT", skip_serializing_if = "Option::is_none")]
    pub jwt: Option<JwtRequirement>,
}

/// Conditions on an HTTP request. A request matches only if it satisfies all of them.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HttpPermission {
    /// Exact path to match. At most one of `path_exact`, `path_prefix` and `path_regex` may be set.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub path_exact: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub path_prefix: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub path_regex: Str,
    /// Header conditions, all of which must match.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub header: Vec<HeaderPermission>,
    /// Uppercase HTTP methods, one of which must match.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub methods: Vec<Str>,
}

/// A condition on a request header. Exactly one matcher must be set.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HeaderPermission {
    pub name: Str,
    /// Matches if the header is present, with any value.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub present: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub exact: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub prefix: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub suffix: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub contains: Str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub regex: Str,
    /// Negates the match.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub invert: bool,
    /// Matches case-insensitively. Not valid with `present` or `regex`.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub ignore_case: bool,
}

impl IntentionPermission {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            action: Action::parse(&fields.text("Action")),
            http: fields.nested("HTTP", HttpPermission::read),
            jwt: fields.nested("JWT", JwtRequirement::read),
        }
    }

    pub(super) fn normalize(&mut self) {
        for method in self.http.iter_mut().flat_map(|http| &mut http.methods) {
            *method = method.to_uppercase().into();
        }
    }

    pub(super) fn validate(&self, field_path: &str) -> Result<(), InvalidEntry> {
        if self.action.is_none() {
            return reject(format!("{field_path}.Action must be set to 'allow' or 'deny'"));
        }
        let Some(http) = &self.http else {
            return reject(format!("{field_path}.HTTP is required"));
        };
        http.validate(&format!("{field_path}.HTTP"))?;
        self.jwt.as_ref().map_or(Ok(()), JwtRequirement::validate)
    }
}

impl HttpPermission {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            path_exact: fields.text("PathExact"),
            path_prefix: fields.text("PathPrefix"),
            path_regex: fields.text("PathRegex"),
            header: fields.objects("Header", HeaderPermission::read),
            methods: fields.strings("Methods"),
        }
    }

    fn validate(&self, field_path: &str) -> Result<(), InvalidEntry> {
        for (name, path) in [("PathExact", &self.path_exact), ("PathPrefix", &self.path_prefix)] {
            if !path.is_empty() && !path.starts_with('/') {
                return reject(format!("{field_path}.{name} doesn't start with '/': {path:?}"));
            }
        }
        let paths = [&self.path_exact, &self.path_prefix, &self.path_regex];
        let paths = paths.iter().filter(|path| !path.is_empty()).count();
        if paths > 1 {
            return reject(format!(
                "{field_path} should only contain at most one of PathExact, PathPrefix, or PathRegex"
            ));
        }
        for (k, header) in self.header.iter().enumerate() {
            if let Some(problem) = header.problem() {
                return reject(format!("{field_path}.Header[{k}] {problem}"));
            }
        }
        let mut seen = BTreeSet::new();
        for method in &self.methods {
            if !HTTP_METHODS.contains(&&**method) {
                return reject(format!(
                    "{field_path}.Methods contains an invalid method {method:?}"
                ));
            }
            if !seen.insert(method) {
                return reject(format!("{field_path}.Methods contains {method:?} more than once"));
            }
        }
        if paths == 0 && self.header.is_empty() && self.methods.is_empty() {
            return reject(format!("{field_path} should not be empty"));
        }
        Ok(())
    }
}

impl HeaderPermission {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            name: fields.text("Name"),
            present: read_bool(fields, "Present"),
            exact: fields.text("Exact"),
            prefix: fields.text("Prefix"),
            suffix: fields.text("Suffix"),
            contains: fields.text("Contains"),
            regex: fields.text("Regex"),
            invert: read_bool(fields, "Invert"),
            ignore_case: read_bool(fields, "IgnoreCase"),
        }
    }

    fn problem(&self) -> Option<&'static str> {
        let texts = [&self.exact, &self.regex, &self.prefix, &self.suffix, &self.contains];
        let matcher_count = texts.iter().filter(|text| !text.is_empty()).count();
        if self.name.is_empty() {
            Some("missing required Name field")
        } else if matcher_count + usize::from(self.present) != 1 {
            Some("should only contain one of Present, Exact, Prefix, Suffix, Contains, or Regex")
        } else if self.ignore_case && (self.present || !self.regex.is_empty()) {
            Some("should set one of Exact, Prefix, Suffix, or Contains when using IgnoreCase")
        } else {
            None
        }
    }
}
