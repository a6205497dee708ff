//! Decoding and validation of `EnvoyExtensions` in `proxy-defaults` and `service-defaults`.

use syntax::decoder::{Fields, Problem};

use super::reading::{read_bool, read_opaque_object};
use crate::{catalog::EnvoyExtension, envoy_extension::find_malformed_constraint};

const BUILTIN_EXTENSIONS: [&str; 6] = [
    "builtin/aws/lambda",
    "builtin/ext-authz",
    "builtin/lua",
    "builtin/otel-access-logging",
    "builtin/property-override",
    "builtin/wasm",
];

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

/// Validates extension names and version constraints. Arguments are checked only when an entry is
/// submitted, so that stored entries stay readable.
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
