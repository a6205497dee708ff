//! Parses and validates the names of exported services and their callers.

use std::collections::BTreeSet;

use model::{FullName, QualifiedName, Str, catalog::SIDECAR_SUFFIX};
use syntax::sanitize::sanitize_name;

/// Maximum number of services, and of callers. Each pair can add an intention.
const MAX_NAMES: usize = 32;
const MAX_NAME_BYTES: usize = 256;

/// Splits names of the form `[NAMESPACE/]NAME`, and drops repetitions. A plan validates them.
pub fn parse_names(texts: &[Str], default_namespace: &str) -> Vec<QualifiedName> {
    let parse = |text: &Str| {
        let (namespace, name) = FullName::split_namespace(text, default_namespace);
        QualifiedName { namespace: namespace.to_ascii_lowercase().into(), name: name.into() }
    };
    let mut seen = BTreeSet::new();
    texts.iter().map(parse).filter(|name| seen.insert(name.case_folded())).collect()
}

pub(super) fn validate(exports: &[QualifiedName], callers: &[QualifiedName]) -> Result<(), String> {
    if exports.len().max(callers.len()) > MAX_NAMES {
        return Err(format!("name at most {MAX_NAMES} services and {MAX_NAMES} callers at a time"));
    }
    if exports.is_empty() && !callers.is_empty() {
        return Err("the callers have no service to call; name a service to export".to_owned());
    }
    if let Some(name) = exports.iter().chain(callers).find(|name| !is_valid(name)) {
        return Err(format!(
            "\"{}\" is not a service name; give each one separately, as NAME, NAMESPACE/NAME or *",
            sanitize_name(&name.to_string())
        ));
    }
    for service in exports {
        if service.name.is_consul() || service.name.ends_with(SIDECAR_SUFFIX) {
            return Err(format!("{service} cannot be exported; name an application's service"));
        }
        // Reject callers for `*`. An intention with that destination would let them call any
        // service without meeting that service's JWT requirement.
        if service.name.is_wildcard() && !callers.is_empty() {
            return Err(format!("callers cannot be allowed for {service}; name each service"));
        }
    }
    Ok(())
}

fn is_valid(QualifiedName { namespace, name }: &QualifiedName) -> bool {
    let is_exact = |text: &str| {
        let is_reserved = |c: char| c.is_whitespace() || c.is_control() || "*/,:".contains(c);
        (1..=MAX_NAME_BYTES).contains(&text.len())
            && !text.contains(is_reserved)
            && !text.starts_with('-')
    };
    if name.is_wildcard() {
        &**namespace == "*" || is_exact(namespace)
    } else {
        is_exact(namespace) && is_exact(name)
    }
}
