//! Selects the extensions that are meant for a proxy, and finds those that it cannot apply.

use model::{
    catalog::{ConnectProxy, EnvoyExtension},
    config_entry::Entries,
    envoy_extension::{Action, Change, Traffic, satisfies},
    intention::Service,
    release::COMPATIBLE_VERSION,
};
use state::Reader;

use crate::{plan::ProxyKind, planner::builder::Builder};

pub(super) struct Candidate<'e> {
    pub(super) extension: &'e EnvoyExtension,
    /// The extension's actions. Empty if its arguments are invalid or unsupported.
    pub(super) actions: Vec<Action>,
    /// The reason that the extension cannot be applied, with its fix.
    pub(super) problem: Option<String>,
}

/// Returns the extensions of `proxy-defaults`, and those of the service's `service-defaults`. A
/// merged registration has them too, but without their version constraints.
pub(super) fn central<'r>(reader: &'r Reader<'_>, service: &Service) -> [&'r [EnvoyExtension]; 2] {
    let Service { name, tenancy } = service;
    let global = reader.proxy_defaults(&tenancy.partition).map(|it| &it.envoy_extensions[..]);
    let own = reader.service_defaults(tenancy, name).map(|it| &it.envoy_extensions[..]);
    [global.unwrap_or_default(), own.unwrap_or_default()]
}

/// Returns the proxy's extensions in the order in which they are applied.
pub(super) fn candidates<'e, 'r: 'e>(
    builder: &mut Builder<'r>,
    registered: &'e ConnectProxy,
    envoy_version: Option<&str>,
) -> Vec<Candidate<'e>> {
    let kind = builder.plan.kind;
    let is_for_kind = |it: &EnvoyExtension| {
        kind == if it.is_for_api_gateways() { ProxyKind::ApiGateway } else { ProxyKind::Sidecar }
    };
    let [global, own] = central(builder.reader, &builder.service());
    let is_central = |it: &EnvoyExtension| {
        global.iter().chain(own).any(|other| {
            other.name == it.name
                && other.required == it.required
                && other.arguments == it.arguments
        })
    };
    // Skip the extensions of `proxy-defaults` that are for another kind of proxy. They are not an
    // error, because that entry covers every kind.
    let mut all: Vec<&EnvoyExtension> = global.iter().filter(|it| is_for_kind(it)).collect();
    all.extend(own);
    all.extend(registered.envoy_extensions.iter().filter(|it| !is_central(it)));

    let mut candidates = Vec::new();
    for &extension in &all {
        let unmet = unmet_constraint(extension, envoy_version);
        let is_chosen_variant = |other: &&EnvoyExtension| {
            is_variant(other, extension)
                && !(other.envoy_version.is_empty() && other.consul_version.is_empty())
                && unmet_constraint(other, envoy_version).is_none()
        };
        if let Some(unmet) = &unmet
            && all.iter().any(is_chosen_variant)
        {
            let name = &extension.name;
            builder.warn(format!("Envoy extension {name:?} is replaced by another one: {unmet}"));
            continue;
        }
        let origin = if is_central(extension) { "config entry" } else { "registration" };
        let (actions, error) = match extension.actions() {
            Ok(parsed) => {
                if let Some(key) = parsed.unknown_keys.first() {
                    builder.warn(format!("Envoy extension {:?} ignores the {key}", extension.name));
                }
                (parsed.actions, None)
            }
            Err(error) => {
                (Vec::new(), Some(format!("{error}; correct or remove it in the {origin}")))
            }
        };
        let problem = if !is_for_kind(extension) {
            Some(format!("its ProxyType is another kind of proxy; remove it from the {origin}"))
        } else if extension.runs_code() && !is_central(extension) {
            // Only config entries may run code, because that requires `mesh:write`, and a
            // registration needs only `service:write`.
            Some(
                "a registration cannot run code; move the extension to service-defaults".to_owned(),
            )
        } else {
            error.or(unmet)
        };
        candidates.push(Candidate { extension, actions, problem });
    }
    candidates
}

/// Describes the first version constraint that is not met. An unknown version of Envoy meets every
/// constraint, so that no protective extension is skipped.
fn unmet_constraint(extension: &EnvoyExtension, envoy_version: Option<&str>) -> Option<String> {
    let check = |program: &str, version: &str, constraint: &str| {
        (!satisfies(version, constraint)).then(|| {
            format!("{program} {version} does not meet its {program}Version {constraint:?}")
        })
    };
    check("Consul", COMPATIBLE_VERSION, &extension.consul_version)
        .or_else(|| check("Envoy", envoy_version?, &extension.envoy_version))
}

/// Returns `true` if `other` can stand in for `extension` under another version or protocol.
fn is_variant(other: &EnvoyExtension, extension: &EnvoyExtension) -> bool {
    let agrees = |traffic| other.may_cover(traffic) == extension.may_cover(traffic);
    other.name == extension.name
        && (other.required || !extension.required)
        && agrees(Traffic::Inbound)
        && agrees(Traffic::Outbound)
}

/// Returns `true` if `action` supports the protocol, which is HTTP or else TCP.
///
/// A Wasm plugin is written for one protocol, so it also counts if a variant of the extension
/// supports the protocol.
pub(super) fn covers_protocol(
    candidates: &[Candidate<'_>],
    extension: &EnvoyExtension,
    action: &Action,
    is_http: bool,
) -> bool {
    let supports = |action: &Action| match &action.change {
        Change::Filter(filter) if is_http => filter.http.is_some(),
        Change::Filter(filter) => filter.network.is_some(),
        Change::AccessLog(_) | Change::Patch { .. } => true,
    };
    let is_counterpart = |other: &Candidate<'_>| {
        is_variant(other.extension, extension) && other.actions.iter().any(supports)
    };
    supports(action) || (extension.runs_code() && candidates.iter().any(is_counterpart))
}
