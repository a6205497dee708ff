//! Which HTTP requests a rule is about.

use crate::{
    Nullable, Str,
    config_entry::{service_intentions::METHODS, settings::settings},
};

settings! {
    /// Requests that match all that is given.
    pub struct HttpMatch {
        /// Headers, all of which must match.
        headers: Nullable<Vec<HttpHeaderMatch>> as "Headers",
        /// The method, in upper case; empty for any.
        method: Str as "Method",
        /// The path.
        path: HttpPathMatch as "Path",
        /// Parameters, all of which must match.
        query: Nullable<Vec<HttpQueryMatch>> as "Query",
    }

    /// What is asked of a header.
    pub struct HttpHeaderMatch {
        /// `exact`, `prefix`, `present`, `regex` or `suffix`.
        kind: Str as "Match",
        /// The header's name.
        name: Str as "Name",
        /// The text that it is compared with.
        value: Str as "Value",
    }

    /// What is asked of the path.
    pub struct HttpPathMatch {
        /// `exact`, `prefix` or `regex`.
        kind: Str as "Match",
        /// The text that it is compared with.
        value: Str as "Value",
    }

    /// What is asked of a parameter.
    pub struct HttpQueryMatch {
        /// `exact`, `present` or `regex`.
        kind: Str as "Match",
        /// The parameter's name.
        name: Str as "Name",
        /// The text that it is compared with.
        value: Str as "Value",
    }
}

const NO_NAME: &str = "missing required Name field";

impl HttpMatch {
    pub(super) fn normalise(&mut self) {
        self.method = self.method.to_uppercase().into();
        if self.path.kind.is_empty() {
            self.path = HttpPathMatch { kind: "prefix".into(), value: "/".into() };
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        if !self.method.is_empty() && !METHODS.contains(&&*self.method) {
            return Some(format!("Method contains an invalid method {:?}", &*self.method));
        }
        for (i, HttpQueryMatch { kind, name, .. }) in self.query.iter().enumerate() {
            if name.is_empty() {
                return Some(format!("Query[{i}], {NO_NAME}"));
            }
            if !matches!(&**kind, "exact" | "present" | "regex") {
                return Some(format!(
                    "Query[{i}], match type should be one of present, exact, or regex"
                ));
            }
        }
        for (i, HttpHeaderMatch { kind, name, .. }) in self.headers.iter().enumerate() {
            if name.is_empty() {
                return Some(format!("Headers[{i}], {NO_NAME}"));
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
