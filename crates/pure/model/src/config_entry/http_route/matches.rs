//! Match conditions of HTTP route rules.

use crate::{
    Nullable, Str,
    config_entry::{service_intentions::HTTP_METHODS, settings::settings},
};

settings! {
    /// A set of conditions. A request matches only if it satisfies all of them.
    pub struct HttpMatch {
        /// Header conditions, all of which must match.
        headers: Nullable<Vec<HttpHeaderMatch>> as "Headers",
        /// Uppercase HTTP method. Empty matches any method.
        method: Str as "Method",
        path: HttpPathMatch as "Path",
        /// Query parameter conditions, all of which must match.
        query: Nullable<Vec<HttpQueryMatch>> as "Query",
    }

    /// A condition on a request header.
    pub struct HttpHeaderMatch {
        /// Match type: `exact`, `prefix`, `present`, `regex` or `suffix`.
        kind: Str as "Match",
        name: Str as "Name",
        value: Str as "Value",
    }

    /// A condition on the request path.
    pub struct HttpPathMatch {
        /// Match type: `exact`, `regex`, or the default, `prefix`.
        kind: Str as "Match",
        value: Str as "Value",
    }

    /// A condition on a query parameter.
    pub struct HttpQueryMatch {
        /// Match type: `exact`, `present` or `regex`.
        kind: Str as "Match",
        name: Str as "Name",
        value: Str as "Value",
    }
}

const MISSING_NAME: &str = "missing required Name field";

impl HttpMatch {
    pub(super) fn normalize(&mut self) {
        self.method = self.method.to_uppercase().into();
        if self.path.kind.is_empty() {
            self.path.kind = "prefix".into();
            // Keep a written value. Consul replaces it too, which publishes every path.
            if self.path.value.is_empty() {
                self.path.value = "/".into();
            }
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        if !self.method.is_empty() && !HTTP_METHODS.contains(&&*self.method) {
            return Some(format!("Method contains an invalid method {:?}", &*self.method));
        }
        for (i, HttpQueryMatch { kind, name, .. }) in self.query.iter().enumerate() {
            if name.is_empty() {
                return Some(format!("Query[{i}], {MISSING_NAME}"));
            }
            if !matches!(&**kind, "exact" | "present" | "regex") {
                return Some(format!(
                    "Query[{i}], match type should be one of present, exact, or regex"
                ));
            }
        }
        for (i, HttpHeaderMatch { kind, name, .. }) in self.headers.iter().enumerate() {
            if name.is_empty() {
                return Some(format!("Headers[{i}], {MISSING_NAME}"));
            }
            if !matches!(&**kind, "exact" | "prefix" | "present" | "regex" | "suffix") {
                return Some(format!(
                    "Headers[{i}], match type should be one of present, exact, prefix, suffix, or regex"
                ));
            }
        }
        let HttpPathMatch { kind, value } = &self.path;
        match &**kind {
            "regex" => None,
            "exact" | "prefix" if value.starts_with('/') => None,
            "exact" | "prefix" => {
                let value = &**value;
                Some(format!("Path, {kind} type match doesn't start with '/': {value:?}"))
            }
            _ => Some("Path, match type should be one of exact, prefix, or regex".to_owned()),
        }
    }
}
