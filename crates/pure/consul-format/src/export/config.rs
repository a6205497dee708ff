//! Exports config entries, without the kinds, fields and references that the target Consul release
//! lacks.

use std::sync::Arc;

use model::{ConfigEntry, mesh::central_config::CachedEntries, tenancy::ALL_NAMESPACES};
use serde_json::{Value as Json, json};
use state::consul_snapshot::{kinds, rows::USER_MAP_FIELDS};
use syntax::decoder::is_spelling_of;

use super::{
    intentions::{convert_exports, convert_intentions},
    version::Since,
    writer::{Writer, is_default, named},
};
use crate::{encode, go, go_value::GoValue};

/// A config entry field that Consul 1.14.0 lacks: the entry kinds that have the field, the end of
/// its path, and the releases that introduced it.
type NewerField = (&'static [&'static str], &'static str, Since);

const DEFAULTS: &[&str] = &["service-defaults", "proxy-defaults"];
const HEALTH_CHECKED: &[&str] = &["service-defaults", "ingress-gateway"];

/// Fields that may be omitted for a release that lacks them, because that admits no more requests.
const OPTIONAL_FIELDS: &[NewerField] = &[
    (DEFAULTS, "AccessLogs", &[(15, 0)]),
    (DEFAULTS, "MutualTLSMode", &[(16, 0)]),
    (DEFAULTS, "FailoverPolicy", &[]),
    (DEFAULTS, "PrioritizeByLocality", &[]),
    (DEFAULTS, "RateLimits", &[]),
    (HEALTH_CHECKED, "BaseEjectionTime", &[(14, 7), (15, 3)]),
    (HEALTH_CHECKED, "MaxEjectionPercent", &[(14, 7), (15, 3)]),
    (&["ingress-gateway"], "PassiveHealthCheck", &[(15, 0)]),
    (&["http-route"], "RetryFilter", &[(17, 0)]),
    (&["http-route"], "TimeoutFilter", &[(17, 0)]),
    (&["jwt-provider"], "UseSNI", &[(21, 0)]),
    (&["api-gateway", "service-defaults"], "MaxRequestHeadersKB", &[(21, 5)]),
    (&["mesh"], "AllowEnablingPermissiveMutualTLS", &[(16, 0)]),
    (&["mesh"], "ValidateClusters", &[(19, 2)]),
    (&["service-resolver"], "RequestTimeout", &[(14, 5), (15, 1)]),
    (&["service-resolver"], "PrioritizeByLocality", &[]),
    (&["service-resolver"], "Failover.Policy", &[]),
    (&["service-router"], "IdleTimeout", &[(14, 2)]),
    (&["terminating-gateway"], "DisableAutoHostRewrite", &[(18, 2)]),
];

/// Fields that restrict requests, or the scope of other settings. The export fails if one is set
/// and the target release lacks it.
const PROTECTIVE_FIELDS: &[NewerField] = &[
    (DEFAULTS, "EnvoyExtensions", &[(15, 0)]),
    (DEFAULTS, "EnvoyExtensions.ConsulVersion", &[(16, 0)]),
    (DEFAULTS, "EnvoyExtensions.EnvoyVersion", &[(16, 0)]),
    (DEFAULTS, "Overrides.Peer", &[(15, 0)]),
    (&["api-gateway", "http-route"], "JWT", &[]),
    (&["http-route"], "ResponseFilters", &[(17, 0)]),
    (&["jwt-provider"], "JWKSCluster", &[(16, 1)]),
    (&["mesh"], "HTTP.Incoming", &[(20, 1)]),
    (&["service-intentions"], "JWT", &[(16, 0)]),
    (&["service-intentions"], "Header.Contains", &[(20, 1)]),
    (&["service-intentions"], "Header.IgnoreCase", &[(20, 1)]),
    (&["service-router"], "CaseInsensitive", &[(17, 3)]),
];

/// References that fail the export if Consul cannot express them.
///
/// Without them, a listener would serve plain text, or requests would reach a service from which
/// they are now routed away.
const PROTECTIVE_REFERENCES: [&str; 5] =
    ["Listeners.TLS.Certificates", "Redirect", "Routes.Destination", "Rules.Services", "Splits"];

const fn kind_since(entry: &ConfigEntry) -> Since {
    match entry {
        ConfigEntry::ExportedServices(_)
        | ConfigEntry::IngressGateway(_)
        | ConfigEntry::Mesh(_)
        | ConfigEntry::ProxyDefaults(_)
        | ConfigEntry::ServiceDefaults(_)
        | ConfigEntry::ServiceIntentions(_)
        | ConfigEntry::ServiceResolver(_)
        | ConfigEntry::ServiceRouter(_)
        | ConfigEntry::ServiceSplitter(_)
        | ConfigEntry::TerminatingGateway(_) => &[(14, 0)],
        ConfigEntry::ApiGateway(_)
        | ConfigEntry::HttpRoute(_)
        | ConfigEntry::TcpRoute(_)
        | ConfigEntry::InlineCertificate(_) => &[(15, 0)],
        ConfigEntry::JwtIssuer(_) => &[(16, 0)],
        ConfigEntry::FileSystemCertificate(_) => &[(19, 0)],
        ConfigEntry::SamenessGroup(_) => &[],
    }
}

pub(super) fn write_entries(writer: &mut Writer<'_>) {
    // The expansion of a peer group also reads the intentions for the destination `*`.
    let groups = writer.tables.config.rows().filter(|entry| match entry {
        ConfigEntry::ServiceIntentions(intentions) => &*intentions.name == "*",
        _ => matches!(entry, ConfigEntry::SamenessGroup(_)),
    });
    let groups: CachedEntries = groups.cloned().map(Arc::new).collect();
    for entry in writer.tables.config.rows() {
        if let Some(json) = convert(writer, entry, &groups) {
            let request = go! { "Entry": encode::config_entry_json(&json) };
            writer.record(kinds::CONFIG_ENTRY, &GoValue::packed([entry.kind().into(), request]));
        }
    }
}

/// Returns the JSON of the part of `entry` that the target can hold.
fn convert(writer: &mut Writer<'_>, entry: &ConfigEntry, groups: &CachedEntries) -> Option<Json> {
    let kind = entry.kind();
    let name = named(kind, entry.name());
    let tenancy = entry.tenancy();
    if is_default(tenancy.partition()) && &**tenancy.namespace() == ALL_NAMESPACES {
        writer.refuse(format!("{name} for all namespaces"));
    }
    if !writer.keeps("config entries", tenancy.partition(), tenancy.namespace()) {
        // A route that requires a JWT cannot be omitted, because its requests would then match the
        // gateway's other routes, which may require none.
        if entry.has_gateway_jwt_providers()
            && kind == "http-route"
            && is_default(tenancy.partition())
        {
            writer.refuse(format!("JWT of {name} in {}", named("namespace", tenancy.namespace())));
        }
        return None;
    }
    if entry.name().is_empty() || !writer.version.has(kind_since(entry)) {
        writer.omit(name);
        return None;
    }
    let mut json = match entry {
        ConfigEntry::ServiceIntentions(intentions) => {
            let converted = convert_intentions(writer, intentions, groups);
            if converted.sources.is_empty() && converted.jwt.is_none() {
                return None;
            }
            json!(ConfigEntry::ServiceIntentions(converted))
        }
        ConfigEntry::ExportedServices(exports) => {
            json!(ConfigEntry::ExportedServices(convert_exports(writer, exports, groups)))
        }
        _ => json!(entry),
    };
    if let Some(Json::Object(config)) = json.get_mut("Config") {
        // Omit malformed settings of `proxy-defaults`, because Consul decodes them during a restore
        // and exits if that fails.
        config.retain(|key, value| {
            let is_malformed = has_null_item(value)
                || (key.eq_ignore_ascii_case("protocol")
                    && (value.is_object() || value.is_array()));
            if is_malformed {
                writer.omit(format!("{} of {name}", named("malformed setting", key)));
            }
            !is_malformed
        });
    }
    let mut pruner = Pruner { writer, kind, name };
    pruner.check_extensions(&json);
    pruner.retain("", &mut json);
    Some(json)
}

/// Removes from one config entry the fields and references that the target release cannot hold.
struct Pruner<'w, 's> {
    writer: &'w mut Writer<'s>,
    kind: &'static str,
    name: String,
}

impl Pruner<'_, '_> {
    /// Prunes the value at `path`, and returns `false` if it must be removed itself. A path has a
    /// dot before each field name, and no list positions or map keys.
    fn retain(&mut self, path: &str, value: &mut Json) -> bool {
        let field = path.trim_start_matches('.');
        if self.lacks(PROTECTIVE_FIELDS, path) {
            // Even an empty JWT policy is protective, because it denies the requests that it
            // covers.
            if is_set(value) || (path.ends_with(".JWT") && value.is_object()) {
                self.writer.refuse(format!("{field} of {}", self.name));
            }
            return false;
        }
        if self.lacks(OPTIONAL_FIELDS, path) {
            if is_set(value) {
                self.writer.omit(format!("{field} of {}", self.name));
            }
            return false;
        }
        if is_foreign(value) {
            let name = format!(
                "the sameness groups, namespaces and partitions in {field} of {}",
                self.name
            );
            if PROTECTIVE_REFERENCES.contains(&field) {
                self.writer.refuse(name);
            } else if !path.starts_with(".Status") {
                self.writer.omit(name);
            }
            return false;
        }
        if path.ends_with(".JWT") && is_set(value) {
            self.writer.warn(format!("Consul enforces the JWT rules of {} only in Envoy sidecars of HTTP services, under a default policy of deny", self.name));
        }
        match value {
            Json::Array(items) => items.retain_mut(|item| self.retain(path, item)),
            Json::Object(fields) => fields.retain(|key, inner| match (key.as_str(), inner) {
                (key, _) if USER_MAP_FIELDS.contains(&key) => true,
                ("Failover" | "Subsets", Json::Object(by_subset)) => {
                    by_subset.retain(|_, inner| self.retain(&format!(".{key}"), inner));
                    true
                }
                (key, inner) => self.retain(&format!("{path}.{key}"), inner),
            }),
            _ => {}
        }
        true
    }

    fn lacks(&self, fields: &[NewerField], path: &str) -> bool {
        fields.iter().any(|(kinds, end, since)| {
            path.strip_suffix(end).is_some_and(|start| start.ends_with('.'))
                && kinds.contains(&self.kind)
                && !self.writer.version.has(since)
        })
    }

    /// Fails the export for an Envoy extension that the target release would skip as unknown, or
    /// would apply to the wrong service because it ignores the tenancy in the arguments.
    fn check_extensions(&mut self, entry: &Json) {
        for extension in entry["EnvoyExtensions"].as_array().into_iter().flatten() {
            let name = extension["Name"].as_str().unwrap_or_default();
            let since: Since = match name {
                "builtin/lua" | "builtin/aws/lambda" => &[(15, 0)],
                "builtin/otel-access-logging" => &[(17, 0)],
                _ => &[(16, 0)],
            };
            let is_unknown = self.writer.version.has(&[(15, 0)]) && !self.writer.version.has(since);
            if is_unknown || has_foreign_reference(&extension["Arguments"]) {
                self.writer.refuse(format!("{} of {}", named("extension", name), self.name));
            }
        }
    }
}

/// Returns `true` for an object that names a sameness group or another tenancy. Consul would ignore
/// that field, and use the service of the same name in its only namespace.
fn is_foreign(value: &Json) -> bool {
    value.as_object().into_iter().flatten().any(|(key, name)| {
        let name = name.as_str().unwrap_or_default();
        (key == "SamenessGroup" && !name.is_empty())
            || (!is_default(name)
                && ["Namespace", "Partition"].iter().any(|field| is_spelling_of(key, field)))
    })
}

fn has_foreign_reference(value: &Json) -> bool {
    match value {
        Json::Array(items) => items.iter().any(has_foreign_reference),
        Json::Object(fields) => is_foreign(value) || fields.values().any(has_foreign_reference),
        _ => false,
    }
}

fn is_set(value: &Json) -> bool {
    match value {
        Json::Null => false,
        Json::Bool(flag) => *flag,
        Json::Number(number) => number.as_u64() != Some(0),
        Json::String(text) => !text.is_empty(),
        Json::Array(items) => !items.is_empty(),
        Json::Object(fields) => fields.values().any(is_set),
    }
}

fn has_null_item(value: &Json) -> bool {
    match value {
        Json::Array(items) => items.iter().any(|item| item.is_null() || has_null_item(item)),
        Json::Object(fields) => fields.values().any(has_null_item),
        _ => false,
    }
}
