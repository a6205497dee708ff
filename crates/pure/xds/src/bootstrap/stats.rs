//! Statistics: the StatsD sinks, and the tags that Envoy extracts from the names of clusters and
//! listeners.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::admin::{socket, type_url};
use super::proxy_config::{BootstrapError, ProxyConfig};

/// One label of a dotted name.
const LABEL: &str = "[^.]+";

/// The tags of a cluster name, in Consul's order.
const CLUSTER_TAGS: [&str; 11] = [
    "custom_hash",
    "service_subset",
    "service",
    "namespace",
    "partition",
    "datacenter",
    "peer",
    "routing_type",
    "trust_domain",
    "target",
    "full_target",
];

/// The tags of a listener's prefix, in Consul's order.
const UPSTREAM_TAGS: [&str; 5] = ["service", "datacenter", "peer", "namespace", "partition"];

pub(super) fn sinks(
    config: &ProxyConfig,
    variables: &BTreeMap<String, String>,
) -> Result<Vec<Value>, BootstrapError> {
    let mut sinks = Vec::new();
    for (key, name, message) in [
        ("envoy_statsd_url", "statsd", "StatsdSink"),
        ("envoy_dogstatsd_url", "dog_statsd", "DogStatsdSink"),
    ] {
        let Some(url) = config.text(key)? else { continue };
        let address = sink_address(key, &url, variables)?;
        let kind = type_url(&format!("config.metrics.v3.{message}"));
        let name = format!("envoy.stat_sinks.{name}");
        sinks.push(json!({"name": name, "typedConfig": {"@type": kind, "address": address}}));
    }
    sinks.extend(config.json_list("envoy_extra_stats_sinks_json")?);
    Ok(sinks)
}

/// Parses a sink's URL. `$NAME` takes the whole URL from a variable. Within a URL only `HOST_IP`
/// is expanded, so that central configuration cannot send other variables to the network.
fn sink_address(
    key: &'static str,
    url: &str,
    variables: &BTreeMap<String, String>,
) -> Result<Value, BootstrapError> {
    let lookup = |name: &str| {
        let problem = || format!("refers to the environment variable {name}, which is not set");
        variables.get(name).cloned().ok_or_else(|| BootstrapError::new(key, problem()))
    };
    let url = url.replace("${HOST_IP}", "$HOST_IP");
    let url = match url.strip_prefix('$') {
        Some(name) => lookup(name.trim_start_matches('{').trim_end_matches('}'))?,
        None if url.contains("$HOST_IP") => url.replace("$HOST_IP", &lookup("HOST_IP")?),
        None => url,
    };
    let address = match url.split_once("://") {
        Some(("udp", address)) => address.trim_end_matches('/').parse().ok().map(socket),
        Some(("unix", path)) if path.starts_with('/') => Some(json!({"pipe": {"path": path}})),
        _ => None,
    };
    address.ok_or_else(|| BootstrapError::new(key, "must be udp://IP:PORT or unix:///PATH"))
}

/// Returns Envoy's `StatsConfig`. The user's tags replace `source_tags` of the same name.
pub(super) fn config(
    config: &ProxyConfig,
    source_tags: &[(&str, &str)],
    omit_deprecated: bool,
) -> Result<Value, BootstrapError> {
    let fixed = |name: &str, value: &str| json!({"tag_name": name, "fixed_value": value});
    let extracted = |prefix: &str, tag: &str, regex: String| json!({"regex": regex, "tag_name": format!("{prefix}.{tag}")});
    let mut tags = Vec::new();
    for tag in config.texts("envoy_stats_tags")? {
        let (name, value) = tag.split_once('=').unwrap_or((&tag, "1"));
        tags.push(fixed(&name.to_lowercase(), value));
    }
    for tag in CLUSTER_TAGS {
        tags.push(extracted("consul.destination", tag, cluster_regex(tag, "(?:passthrough~)?")));
    }
    tags.extend(UPSTREAM_TAGS.map(|tag| extracted("consul.upstream", tag, upstream_regex(tag))));
    if !omit_deprecated {
        let deprecated =
            CLUSTER_TAGS.into_iter().filter(|tag| !["partition", "peer"].contains(tag));
        tags.extend(deprecated.map(|tag| extracted("consul", tag, cluster_regex(tag, ""))));
    }
    for (name, value) in source_tags {
        if !value.is_empty() && !tags.iter().any(|tag| tag["tag_name"] == *name) {
            tags.push(fixed(name, value));
        }
    }
    Ok(json!({"stats_tags": tags, "use_all_default_tags": true}))
}

/// Returns the pattern of the label `name`, which is a capture group if it is the wanted `tag`.
fn label(tag: &str, name: &str) -> String {
    if tag == name { format!("({LABEL})") } else { LABEL.to_owned() }
}

/// Matches `[HASH~][SUBSET.]SERVICE.NAMESPACE.[PARTITION.]DATACENTER.ROUTING.DOMAIN.consul`.
/// Envoy removes the first group from the name and uses the second as the tag's value.
fn cluster_regex(tag: &str, prefix: &str) -> String {
    if tag == "peer" {
        return format!(
            r"^cluster\.({LABEL}\.(?:{LABEL}\.)?({LABEL})\.external\.{LABEL}\.consul\.)"
        );
    }
    let [hash, subset, service, namespace, partition, datacenter, _, routing, domain, ..] =
        CLUSTER_TAGS.map(|name| label(tag, name));
    // A peer's cluster has the peer's name in the place of the datacenter.
    let is_local_only = matches!(tag, "partition" | "datacenter");
    let routing = if is_local_only { "internal[^.]*" } else { &routing };
    let group = |name: &str, text: String| if tag == name { format!("({text})") } else { text };
    let target = format!(
        r"(?:{hash}~)?(?:{subset}\.)?{service}\.{namespace}\.(?:{partition}\.)?{datacenter}"
    );
    let full = group("full_target", format!(r"{}\.{routing}\.{domain}", group("target", target)));
    format!(r"^cluster\.{prefix}({full}\.consul\.)")
}

/// Matches `PROTOCOL.upstream.SERVICE[.NAMESPACE][.PARTITION].DATACENTER` or
/// `PROTOCOL.upstream_peered.SERVICE[.NAMESPACE].PEER`.
fn upstream_regex(tag: &str) -> String {
    let [service, datacenter, peer, namespace, partition] =
        UPSTREAM_TAGS.map(|name| label(tag, name));
    let local = format!(r"(?:\.{partition})?\.{datacenter}");
    let (kind, location) = match tag {
        "peer" => ("_peered", format!(r"\.{peer}")),
        "service" | "namespace" => ("(?:_peered)?", local),
        _ => ("", local),
    };
    format!(r"^(?:tcp|http)\.upstream{kind}\.({service}(?:\.{namespace})?{location}\.)")
}
