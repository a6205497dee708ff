//! Decoding and validation of `EnvoyExtensions` in `proxy-defaults` and `service-defaults`.

use syntax::decoder::{Fields, Problem};

use super::reading::{read_bool, read_opaque_object};
use crate::catalog::EnvoyExtension;

const BUILTIN_EXTENSIONS: [&str; 6] = [
    "builtin/aws/lambda",
    "builtin/ext-authz",
    "builtin/lua",
    "builtin/otel-access-logging",
    "builtin/property-override",
    "builtin/wasm",
];

/// Version constraint operators. Two-character operators come first, so that `>=` is matched before
/// `>`.
const CONSTRAINT_OPERATORS: [&str; 7] = ["!=", ">=", "<=", "~>", "=", ">", "<"];

pub(super) fn read_extensions(
    fields: &mut Fields<'_, '_>,
    problems: &mut Vec<Problem>,
) -> Vec<EnvoyExtension> {
    fields.objects("EnvoyExtensions", |fields| EnvoyExtension {
        name: fields.text("Name"),
        required: read_bool(fields, "Required"),
        arguments: read_opaque_object(fields, "Arguments", problems),
        consul_version: fields.text("ConsulVersion"),
        envoy_version: fields.text("EnvoyVersion"),
    })
}

/// Validates extension names and version constraints. Arguments are not checked.
pub(super) fn extension_problems(extensions: &[EnvoyExtension]) -> Vec<String> {
    let problem = |(i, extension): (usize, &EnvoyExtension)| {
        let EnvoyExtension { name, envoy_version, consul_version, .. } = extension;
        let prefix = format!("invalid EnvoyExtensions[{i}]");
        if name.is_empty() {
            Some(format!("{prefix}: Name is required"))
        } else if let Some(bad) = find_malformed_constraint(envoy_version) {
            Some(format!("{prefix}.EnvoyVersion: Malformed constraint: {bad}"))
        } else if let Some(bad) = find_malformed_constraint(consul_version) {
            Some(format!("{prefix}.ConsulVersion: Malformed constraint: {bad}"))
        } else if &**name == "builtin/ext-proc" {
            Some(format!("{prefix}[{name}]: this extension is not supported"))
        } else if !BUILTIN_EXTENSIONS.contains(&&**name) {
            Some(format!("{prefix}[{name}]: name {name:?} is not a built-in extension"))
        } else {
            None
        }
    };
    extensions.iter().enumerate().filter_map(problem).collect()
}

/// Returns the first malformed part of a comma-separated version constraint.
fn find_malformed_constraint(text: &str) -> Option<&str> {
    let is_constraint = |part: &&str| {
        let part = part.trim();
        let version = CONSTRAINT_OPERATORS
            .iter()
            .find_map(|operator| part.strip_prefix(operator))
            .unwrap_or(part);
        is_version(version.trim_start())
    };
    if text.is_empty() { None } else { text.split(',').find(|part| !is_constraint(part)) }
}

/// Returns `true` for dot-separated integers with optional pre-release and build parts, such as
/// `1.2` or `v1.2.3-beta1+build`.
fn is_version(text: &str) -> bool {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (text, build) = text.split_once('+').map_or((text, None), |(rest, b)| (rest, Some(b)));
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (numbers, release) = text.split_at(end);
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || "-~".contains(c))
    };
    let are_labels = |labels: &str| labels.split('.').all(is_label);
    numbers.split('.').all(|number| !number.is_empty())
        && (release.is_empty() || are_labels(release.strip_prefix('-').unwrap_or(release)))
        && build.is_none_or(are_labels)
}

#[cfg(test)]
mod tests {
    use super::find_malformed_constraint;

    #[test]
    fn constraint_syntax_matches_consul() {
        for good in
            ["", "1", ">= 1.15.0", "~>1.2, != v1.2.3-beta.1", "=1.0.0+ent", " < 2 ", "1.2rc1"]
        {
            assert_eq!(find_malformed_constraint(good), None, "{good}");
        }
        for (bad, part) in
            [("x", "x"), (">= 1, ", " "), ("1..2", "1..2"), ("=> 1", "=> 1"), ("1.-", "1.-")]
        {
            assert_eq!(find_malformed_constraint(bad), Some(part));
        }
    }
}
