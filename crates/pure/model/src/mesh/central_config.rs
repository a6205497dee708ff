//! Merges `proxy-defaults` and `service-defaults` into a proxy's registration, producing its
//! effective configuration. The registration takes precedence over `service-defaults`, which takes
//! precedence over `proxy-defaults`.

mod cached_entries;
mod resolved;
mod upstreams;

pub use cached_entries::CachedEntries;
pub use resolved::{ServiceConfig, ServiceConfigRequest};
use serde_json::{Map, Value};
use upstreams::merge_upstream_configs;

use crate::{
    NodeService, ProxyMode, ServiceKind, Tenancy,
    catalog::{AccessLogs, ConnectProxy, EnvoyExtension},
    config_entry::{Entries, ProxyDefaults, ProxySettings, ServiceDefaults},
};

/// Returns `service` with central configuration merged in, or `None` if it is neither a proxy nor a
/// gateway.
pub fn merge_central_config(entries: &impl Entries, service: &NodeService) -> Option<NodeService> {
    let name = match &service.kind {
        // A sidecar uses the defaults of its destination service.
        ServiceKind::ConnectProxy => &service.proxy.destination_service_name,
        kind if kind.is_gateway() => &service.service,
        _ => return None,
    };
    let partition = service.partition.clone();
    let namespace = service.namespace.clone();
    let tenancy = Tenancy { partition, namespace };
    let defaults = Defaults {
        global: entries.proxy_defaults(&tenancy.partition),
        service: entries.service_defaults(&tenancy, name),
    };
    let mut service = service.clone();
    let central = defaults.settings();
    let registered = ProxySettings {
        mode: service.proxy.mode.clone(),
        transparent_proxy: service.proxy.transparent_proxy.clone(),
        mesh_gateway: service.proxy.mesh_gateway.clone(),
        expose: service.proxy.expose.clone(),
        ..ProxySettings::default()
    };
    let settings = registered.with_fallback(&central);
    let is_transparent = settings.mode == ProxyMode::Transparent;
    merge_upstream_configs(entries, &defaults, &tenancy, &mut service.proxy, is_transparent);
    let proxy = &mut service.proxy;
    merge_defaults(&mut proxy.config, &defaults.config());
    proxy.mode = settings.mode;
    proxy.transparent_proxy = settings.transparent_proxy;
    proxy.mesh_gateway = settings.mesh_gateway;
    proxy.expose = settings.expose;
    if let Some(global) = defaults.global {
        fill_access_logs(proxy, &global.access_logs);
    }
    proxy.envoy_extensions = defaults.extensions();
    Some(service)
}

/// The config entries that apply to one service's proxies.
struct Defaults<'e> {
    global: Option<&'e ProxyDefaults>,
    service: Option<&'e ServiceDefaults>,
}

impl Defaults<'_> {
    /// Returns the `service-defaults` settings, falling back to `proxy-defaults`.
    fn settings(&self) -> ProxySettings {
        let global = self.global.map(|global| global.proxy.clone()).unwrap_or_default();
        self.service.map_or_else(|| global.clone(), |service| service.proxy.with_fallback(&global))
    }

    /// Returns the opaque `proxy-defaults` config, overlaid with the equivalent typed fields of
    /// `service-defaults`.
    fn config(&self) -> Map<String, Value> {
        let mut config = self.global.and_then(|global| global.config.clone()).unwrap_or_default();
        let Some(service) = self.service else { return config };
        let texts = [
            ("protocol", service.protocol.as_str()),
            ("balance_inbound_connections", &*service.balance_inbound_connections),
        ];
        let numbers = [
            ("max_inbound_connections", service.max_inbound_connections),
            ("local_connect_timeout_ms", service.local_connect_timeout_ms),
            ("local_request_timeout_ms", service.local_request_timeout_ms),
            ("max_request_headers_kb", service.max_request_headers_kb.map_or(0, i64::from)),
        ];
        let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
        config.extend(texts.map(|(key, text)| (key.to_owned(), Value::from(text))));
        let numbers = numbers.into_iter().filter(|(_, number)| *number > 0);
        config.extend(numbers.map(|(key, number)| (key.to_owned(), Value::from(number))));
        config
    }

    /// Returns the Envoy extensions of `proxy-defaults`, followed by those of `service-defaults`,
    /// without their version constraints.
    fn extensions(&self) -> Vec<EnvoyExtension> {
        let global = self.global.into_iter().flat_map(|global| &global.envoy_extensions);
        let service_extensions = self
            .service
            .into_iter()
            .flat_map(|service_extensions| &service_extensions.envoy_extensions);
        let without_constraints = |extension: &EnvoyExtension| EnvoyExtension {
            name: extension.name.clone(),
            required: extension.required,
            arguments: extension.arguments.clone(),
            ..EnvoyExtension::default()
        };
        global.chain(service_extensions).map(without_constraints).collect()
    }
}

fn fill_access_logs(proxy: &mut ConnectProxy, defaults: &AccessLogs) {
    let logs = &mut proxy.access_logs;
    logs.enabled |= defaults.enabled;
    logs.disable_listener_logs |= defaults.disable_listener_logs;
    for (text, defaults) in [
        (&mut logs.sink, &defaults.sink),
        (&mut logs.path, &defaults.path),
        (&mut logs.json_format, &defaults.json_format),
        (&mut logs.text_format, &defaults.text_format),
    ] {
        if text.is_empty() {
            *text = defaults.clone();
        }
    }
}

/// Recursively copies values from `defaults` into keys that are missing or zero in `config`.
fn merge_defaults(config: &mut Map<String, Value>, defaults: &Map<String, Value>) {
    for (key, value) in defaults {
        match (config.get_mut(key), value) {
            (Some(Value::Object(current)), Value::Object(defaults)) => {
                merge_defaults(current, defaults)
            }
            (Some(current), _) if !is_zero_json(current) => {}
            _ => {
                config.insert(key.clone(), value.clone());
            }
        }
    }
}

fn is_zero_json(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(object) => object.is_empty(),
    }
}

#[cfg(test)]
mod tests;
