//! Reads the JSON pages of Envoy's admin interface. A field that is absent or of another type is
//! read as empty.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::upstreams::{ClusterHealth, OUTBOUND_LISTENER, Upstream, envoy_id, failover};
use crate::report::{Code, Finding};

/// Returns the proxy's ID and namespace from `/config_dump`.
pub fn proxy_id(dump: &Value) -> Option<(&str, &str)> {
    let node = items(&dump["configs"]).find_map(|config| config["bootstrap"].get("node"))?;
    Some((node["id"].as_str()?, text(&node["metadata"]["namespace"])))
}

/// Lists the upstreams in `/config_dump`, with their health from `/clusters?format=json`.
pub fn upstreams(dump: &Value, clusters: &Value) -> Vec<Upstream> {
    let index = Index::new(dump, clusters);
    let mut upstreams = Vec::new();
    for entry in sections(dump, "dynamic_listeners") {
        let id = envoy_id(text(&entry["name"]));
        let listener = &entry["active_state"]["listener"];
        let mut attempts = [
            listener,
            &entry["warming_state"]["listener"],
            &entry["error_state"]["failed_configuration"],
        ]
        .into_iter();
        if !attempts.any(|attempt| attempt["traffic_direction"] == "OUTBOUND") {
            continue;
        }
        if listener.is_null() && id != OUTBOUND_LISTENER {
            let reason = entry["error_state"]["details"].as_str();
            let closed = Some(reason.unwrap_or("Envoy is still initializing it").to_owned());
            upstreams.push(Upstream { envoy_id: id.to_owned(), closed, ..Upstream::default() });
        }
        for chain in items(&listener["filter_chains"]) {
            let ranges = items(&chain["filter_chain_match"]["prefix_ranges"]);
            let ips: Vec<_> = ranges.map(|one| text(&one["address_prefix"]).to_owned()).collect();
            if id != OUTBOUND_LISTENER {
                upstreams.push(Upstream { envoy_id: id.to_owned(), ..index.upstream(chain) });
            } else if !ips.is_empty() {
                upstreams.push(Upstream { ips, ..index.upstream(chain) });
            }
        }
    }
    upstreams
}

/// Checks the certificates in `/certs`. `now` is in RFC 3339 and UTC, like Envoy's times.
pub fn certificates(certs: &Value, now: &str) -> Finding {
    // RFC 3339 times in UTC sort as text. The first 19 bytes end with the seconds.
    let is_before = |a: &str, b: &str| a.bytes().take(19).lt(b.bytes().take(19));
    let all =
        |kind: &'static str| items(&certs["certificates"]).flat_map(move |one| items(&one[kind]));
    if all("cert_chain").next().is_none() {
        return Finding::new(Code::CertificateMissing, "No certificates found");
    }
    for (kind, name) in [("cert_chain", "Certificate chain"), ("ca_cert", "CA certificate")] {
        if all(kind).any(|one| is_before(text(&one["expiration_time"]), now)) {
            let summary = format!("{name} is expired");
            return Finding::new(Code::CertificateExpired, summary);
        }
    }
    Finding::new(Code::Certificate, "Certificates are valid")
}

/// Returns `true` if `/certs` has a leaf certificate that expires at this RFC 3339 time in UTC.
pub fn has_leaf(certs: &Value, valid_before: &str) -> bool {
    let mut leaves = items(&certs["certificates"]).flat_map(|one| items(&one["cert_chain"]));
    leaves.any(|leaf| leaf["expiration_time"] == valid_before)
}

/// Returns the statistics in `/stats?format=json` whose names end with `suffix`.
pub fn values<'a>(stats: &'a Value, suffix: &'a str) -> impl Iterator<Item = u64> + 'a {
    let matching = items(&stats["stats"]).filter(move |stat| text(&stat["name"]).ends_with(suffix));
    matching.filter_map(|stat| stat["value"].as_u64())
}

/// Sums [`values`].
pub fn total(stats: &Value, suffix: &str) -> u64 {
    values(stats, suffix).fold(0, u64::saturating_add)
}

/// Envoy's resources by name.
struct Index<'a> {
    routes: BTreeMap<&'a str, &'a Value>,
    clusters: BTreeMap<&'a str, &'a Value>,
    statuses: BTreeMap<&'a str, &'a Value>,
}

impl<'a> Index<'a> {
    fn new(dump: &'a Value, clusters: &'a Value) -> Self {
        let named = |resource: &'a Value| (text(&resource["name"]), resource);
        let routes = sections(dump, "dynamic_route_configs").map(|one| &one["route_config"]);
        let active = sections(dump, "dynamic_active_clusters").map(|one| &one["cluster"]);
        let fixed = sections(dump, "static_clusters").map(|one| &one["cluster"]);
        Self {
            routes: routes.map(named).collect(),
            clusters: active.chain(fixed).map(named).collect(),
            statuses: items(&clusters["cluster_statuses"]).map(named).collect(),
        }
    }

    fn upstream(&self, chain: &Value) -> Upstream {
        let mut names = BTreeSet::new();
        let mut is_http = false;
        for config in items(&chain["filters"]).map(|filter| &filter["typed_config"]) {
            is_http |= text(&config["@type"]).ends_with(".HttpConnectionManager");
            let by_name = self.routes.get(text(&config["rds"]["route_config_name"]));
            let routes = by_name.copied().unwrap_or_else(|| &config["route_config"]);
            let routes = items(&routes["virtual_hosts"]).flat_map(|host| items(&host["routes"]));
            for action in routes.map(|route| &route["route"]).chain([config]) {
                let weighted = items(&action["weighted_clusters"]["clusters"]);
                let targets = weighted.map(|one| &one["name"]).chain([&action["cluster"]]);
                names.extend(targets.filter_map(Value::as_str));
            }
        }
        let health = |name: &str| {
            let members = self.clusters.get(name).map(|one| &one["cluster_type"]["typed_config"]);
            match members.and_then(|config| config["clusters"].as_array()) {
                Some(members) => failover(members.iter().map(|one| self.health(text(one)))),
                None => self.health(name),
            }
        };
        let clusters = names.into_iter().map(|name| (name.to_owned(), health(name))).collect();
        Upstream { is_http, clusters, ..Upstream::default() }
    }

    fn health(&self, name: &str) -> ClusterHealth {
        let Some(cluster) = self.clusters.get(name) else { return ClusterHealth::Missing };
        if cluster["type"] == "ORIGINAL_DST" {
            return ClusterHealth::Passthrough;
        }
        let hosts =
            self.statuses.get(name).into_iter().flat_map(|one| items(&one["host_statuses"]));
        let hosts: Vec<&Value> = hosts.map(|host| &host["health_status"]).collect();
        let is_passing = |host: &Value| {
            !["UNHEALTHY", "DRAINING", "TIMEOUT"].contains(&text(&host["eds_health_status"]))
        };
        let passing: Vec<&Value> = hosts.iter().copied().filter(|host| is_passing(host)).collect();
        let reason = if hosts.is_empty() {
            "Envoy has no endpoints for it"
        } else if passing.is_empty() {
            "none of its instances is healthy"
        } else if passing.iter().all(|host| host["failed_outlier_check"] == true) {
            "Envoy has ejected every endpoint, because calls to them failed"
        } else {
            return ClusterHealth::Healthy;
        };
        ClusterHealth::Unavailable(reason.to_owned())
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the entries of the list called `name`, from whichever part of the dump has it.
fn sections<'a>(dump: &'a Value, name: &'static str) -> impl Iterator<Item = &'a Value> {
    items(&dump["configs"]).flat_map(move |config| items(&config[name]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn dump() -> Value {
        let listener = |name: &str, direction: &str, chain: Value| {
            let listener = json!({"traffic_direction": direction, "filter_chains": [chain]});
            json!({"name": name, "active_state": {"listener": listener}})
        };
        let filters = |config: Value| json!({"filters": [{"typed_config": config}]});
        let http = json!({"@type": "x.HttpConnectionManager", "rds": {"route_config_name": "api"}});
        let mut transparent = filters(json!({"cluster": "db"}));
        transparent["filter_chain_match"] =
            json!({"prefix_ranges": [{"address_prefix": "240.0.0.1"}]});
        let split = json!({"weighted_clusters": {"clusters": [{"name": "both"}, {"name": "v2"}]}});
        let error =
            json!({"details": "in use", "failed_configuration": {"traffic_direction": "OUTBOUND"}});
        json!({"configs": [
            {"bootstrap": {"node": {"id": "web-proxy", "metadata": {"namespace": "shop"}}}},
            {"dynamic_listeners": [
                listener("public_listener:0.0.0.0:1", "INBOUND", filters(json!({"cluster": "app"}))),
                listener("api:127.0.0.1:2", "OUTBOUND", filters(http)),
                listener("outbound_listener:127.0.0.1:15001", "OUTBOUND", transparent),
                {"name": "busy:127.0.0.1:3", "error_state": error},
            ]},
            {"dynamic_route_configs": [
                {"route_config": {"name": "api", "virtual_hosts": [{"routes": [{"route": split}]}]}},
            ]},
            {"dynamic_active_clusters": [
                {"cluster": {"name": "db"}},
                {"cluster": {"name": "up"}},
                {"cluster": {"name": "both", "cluster_type": {"typed_config": {"clusters": ["db", "up"]}}}},
            ]},
        ]})
    }

    #[test]
    fn follows_listeners_through_routes_and_failover_to_endpoints() {
        let status = |name: &str, is_ejected: bool| {
            let health =
                json!({"eds_health_status": "HEALTHY", "failed_outlier_check": is_ejected});
            json!({"name": name, "host_statuses": [{"health_status": health}]})
        };
        let clusters = json!({"cluster_statuses": [status("db", true), status("up", false)]});
        let [api, db, busy] = <[Upstream; 3]>::try_from(upstreams(&dump(), &clusters)).unwrap();
        assert!(api.is_http && api.envoy_id == "api");
        assert_eq!(api.clusters["both"], ClusterHealth::Healthy);
        assert_eq!(api.clusters["v2"], ClusterHealth::Missing);
        assert_eq!(db.ips, ["240.0.0.1"]);
        assert!(
            matches!(&db.clusters["db"], ClusterHealth::Unavailable(why) if why.contains("ejected"))
        );
        assert_eq!(busy.closed.as_deref(), Some("in use"));
        assert_eq!(proxy_id(&dump()), Some(("web-proxy", "shop")));
    }

    #[test]
    fn certificates_must_exist_and_be_unexpired() {
        let certs = json!({"certificates": [{"cert_chain": [{"expiration_time": "2030-01-01T00:00:00Z"}]}]});
        assert_eq!(certificates(&certs, "2029-12-31T23:59:59.5Z").code, "certificate");
        assert_eq!(certificates(&certs, "2030-01-01T00:00:01Z").code, "certificate.expired");
        assert_eq!(certificates(&json!({}), "2030").code, "certificate.missing");
        assert!(has_leaf(&certs, "2030-01-01T00:00:00Z"));
        assert!(!has_leaf(&certs, "2030-01-01T00:00:01Z"));
    }

    proptest! {
        #[test]
        fn damaged_pages_never_panic(position in any::<prop::sample::Index>(), byte in 32_u8..127) {
            let mut bytes = dump().to_string().into_bytes();
            let position = position.index(bytes.len());
            bytes[position] = byte;
            if let Ok(page) = serde_json::from_slice::<Value>(&bytes) {
                let _ = (upstreams(&page, &page), certificates(&page, ""), total(&page, ""));
            }
        }
    }
}
