//! L7 intention permissions, which match HTTP requests by path, headers, method and JWT.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{Action, JwtRequirement};
use crate::{
    Str,
    config_entry::{
        settings::{Part, settings},
        validation::{InvalidEntry, reject},
    },
    shape::is_zero,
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

settings! {
    /// Conditions on an HTTP request. A request matches only if it satisfies all of them.
    pub struct HttpPermission {
        /// Exact path to match. At most one of `path_exact`, `path_prefix` and `path_regex` may be
        /// set.
        path_exact: Str as "PathExact" unless "is_zero",
        path_prefix: Str as "PathPrefix" unless "is_zero",
        path_regex: Str as "PathRegex" unless "is_zero",
        /// Header conditions, all of which must match.
        header: Vec<HeaderPermission> as "Header" unless "is_zero",
        /// Uppercase HTTP methods, one of which must match.
        methods: Vec<Str> as "Methods" unless "is_zero",
    }

    /// A condition on a request header. Exactly one matcher must be set.
    pub struct HeaderPermission {
        name: Str as "Name",
        /// Matches if the header is present, with any value.
        present: bool as "Present" unless "is_zero",
        exact: Str as "Exact" unless "is_zero",
        prefix: Str as "Prefix" unless "is_zero",
        suffix: Str as "Suffix" unless "is_zero",
        contains: Str as "Contains" unless "is_zero",
        regex: Str as "Regex" unless "is_zero",
        /// Negates the match.
        invert: bool as "Invert" unless "is_zero",
        /// Matches case-insensitively. Not valid with `present` or `regex`.
        ignore_case: bool as "IgnoreCase" unless "is_zero",
    }
}

impl IntentionPermission {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            action: Action::parse(&fields.text("Action")),
            http: fields.nested("HTTP", HttpPermission::parts),
            jwt: fields.nested("JWT", JwtRequirement::parts),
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
