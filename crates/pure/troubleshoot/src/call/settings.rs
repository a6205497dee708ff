//! Finds the config entries and registrations in which a setting of a call is made.

use std::sync::Arc;

use model::{ConfigEntry, NodeService, ServiceName, Tenancy, intention::Service};
use serde_json::{Value, json};
use state::query::ConfigEntryGet;

pub(crate) const TLS_KEYS: &[&str] = &["TLSMinVersion", "TLSMaxVersion", "CipherSuites"];
pub(crate) const REWRITE_KEYS: &[&str] = &["PrefixRewrite", "URLRewrite", "Host", "Remove"];
/// Maximum number of settings that a finding lists.
const MAX_LISTED: usize = 6;

/// The documents that configure the caller's side of a path, as far as the token may read them.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The config entries and registrations as JSON, each with the name that is shown for it.
    documents: Vec<(String, Value)>,
}

impl Settings {
    /// Returns the queries for the entries that configure calls to the local `destinations`, apart
    /// from the routes of an API gateway.
    pub fn queries<'s>(
        source: &Service,
        destinations: impl Iterator<Item = &'s Service>,
    ) -> Vec<ConfigEntryGet> {
        let get = |tenancy: &Tenancy, kind: &str, name: &str| ConfigEntryGet {
            tenancy: tenancy.clone(),
            kind: kind.into(),
            name: name.into(),
        };
        let mut queries = Vec::new();
        for Service { name, tenancy } in destinations {
            let kinds = ["service-router", "service-resolver", "service-defaults"];
            queries.extend(kinds.map(|kind| get(tenancy, kind, name)));
        }
        let kinds = ["service-defaults", "ingress-gateway", "api-gateway"];
        queries.extend(kinds.map(|kind| get(&source.tenancy, kind, &source.name)));
        let partition = Tenancy::of_partition(&source.tenancy.partition);
        queries.push(get(&partition, "proxy-defaults", "global"));
        queries.push(get(&partition, "mesh", "mesh"));
        queries
    }

    /// Keeps the parts of `entries` and `proxies` that apply to calls for one of `destinations`, or
    /// for any service if there are none.
    pub fn new(
        entries: &[Arc<ConfigEntry>],
        proxies: &[Arc<NodeService>],
        destinations: &[&ServiceName],
    ) -> Self {
        let is_destination =
            |name: &str| destinations.is_empty() || destinations.iter().any(|it| it.matches(name));
        let mut documents = Vec::new();
        for proxy in proxies {
            let upstreams = proxy.proxy.upstreams.iter();
            for upstream in upstreams.filter(|it| is_destination(&it.destination_name)) {
                let name = format!("upstream {} of {}", upstream.destination_name, proxy.id);
                documents.push((name, json!({"config": upstream.config})));
            }
        }
        for mut entry in entries.iter().filter_map(|it| serde_json::to_value(&**it).ok()) {
            let is_own =
                |it: &Value| proxies.iter().any(|own| own.service.matches(text(it, "Name")));
            if entry["Parents"].as_array().is_some_and(|parents| !parents.iter().any(is_own)) {
                continue;
            }
            let name = format!("{}/{}", text(&entry, "Kind"), text(&entry, "Name"));
            let name = if name == "mesh/" { "The mesh entry".to_owned() } else { name };
            // `UpstreamConfig` applies to a service's outbound calls, and the other fields to its
            // inbound calls. Keep the former only for the caller, and the latter for the rest.
            let is_caller =
                text(&entry, "Kind") == "service-defaults" && !is_destination(text(&entry, "Name"));
            if let Some(fields) = entry.as_object_mut() {
                fields.retain(|key, _| key != "Meta" && (key == "UpstreamConfig") == is_caller);
            }
            if clear_other_services(&mut entry, &is_destination) || !name.starts_with("http-route")
            {
                documents.push((name, entry));
            }
        }
        Self { documents }
    }

    /// Describes each value of the fields `keys`, in either of Consul's spellings.
    pub(crate) fn find(&self, keys: &[&str]) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, document) in &self.documents {
            let mut found = Vec::new();
            collect(document, "", keys, &mut found);
            lines.extend(found.iter().map(|setting| format!("{name} sets {setting}.")));
        }
        lines.truncate(MAX_LISTED);
        lines
    }
}

pub(crate) fn text<'v>(value: &'v Value, key: &str) -> &'v str {
    value.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// Replaces the items of `Overrides` and `Services` that name no destination with `null`, so that
/// the other items keep their positions. Returns `true` if an item names a destination.
fn clear_other_services(value: &mut Value, is_destination: &dyn Fn(&str) -> bool) -> bool {
    let mut is_named = false;
    for (key, field) in value.as_object_mut().into_iter().flatten() {
        let lists_services = matches!(key.as_str(), "Overrides" | "Services");
        for item in field.as_array_mut().into_iter().flatten() {
            if !lists_services {
                is_named |= clear_other_services(item, is_destination);
            } else if text(item, "Name") == "*" || is_destination(text(item, "Name")) {
                is_named = true;
            } else {
                *item = Value::Null;
            }
        }
        is_named |= clear_other_services(field, is_destination);
    }
    is_named
}

fn collect(value: &Value, path: &str, keys: &[&str], found: &mut Vec<String>) {
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        collect(item, &format!("{path}[{index}]"), keys, found);
    }
    for (key, field) in value.as_object().into_iter().flatten() {
        let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        if !keys.iter().any(|it| it.eq_ignore_ascii_case(&key.replace('_', ""))) {
            collect(field, &path, keys, found);
        } else if ![Value::Null, json!(0), json!(""), json!("0s"), json!({})].contains(field) {
            found.push(format!("{path} = {field}"));
        }
    }
}
