//! The statistics in Prometheus's text format. A metric that Envoy also has uses Envoy's name, so
//! that one dashboard shows both proxies.

use std::fmt::Write;

use mesh::plan::EndpointList;

use crate::stats::{ClusterEntry, Counters, ListenerEntry, Responses};

/// A metric's name, type, help text and value.
type Metric<T> = (&'static str, &'static str, &'static str, fn(&T) -> u64);

const COUNTER: &str = "counter";
const GAUGE: &str = "gauge";

const LISTENER_METRICS: &[Metric<ListenerEntry>] = &[
    ("envoy_listener_downstream_cx_total", COUNTER, "Accepted connections.", |l| {
        l.stats.accepted.get()
    }),
    ("envoy_listener_downstream_cx_active", GAUGE, "Open forwarded connections.", |l| {
        l.stats.open.get()
    }),
    ("envoy_listener_downstream_cx_overflow", COUNTER, "Connections over the limit.", |l| {
        l.stats.overflows.get()
    }),
    ("envoy_listener_no_filter_chain_match", COUNTER, "Connections without a route.", |l| {
        l.stats.unmatched.get()
    }),
    ("envoy_listener_ssl_connection_error", COUNTER, "Failed or stalled handshakes.", |l| {
        l.stats.failed_handshakes.get()
    }),
    ("consul_proxy_listener_rx_bytes_total", COUNTER, "Bytes received from clients.", |l| {
        l.stats.traffic.received.get()
    }),
    ("consul_proxy_listener_tx_bytes_total", COUNTER, "Bytes sent to clients.", |l| {
        l.stats.traffic.sent.get()
    }),
    ("consul_proxy_listener_denied_total", COUNTER, "Denied connections and requests.", |l| {
        l.stats.denials.get()
    }),
    ("consul_proxy_listener_revoked_total", COUNTER, "Connections closed by a change.", |l| {
        l.stats.revoked.get()
    }),
];

const CLUSTER_METRICS: &[Metric<ClusterEntry>] = &[
    ("envoy_cluster_upstream_cx_total", COUNTER, "Established connections.", |c| {
        c.stats.connections.get()
    }),
    ("envoy_cluster_upstream_cx_active", GAUGE, "Open connections.", |c| c.stats.open.get()),
    ("envoy_cluster_upstream_cx_connect_fail", COUNTER, "Failed connection attempts.", |c| {
        c.stats.failed_dials.get()
    }),
    ("envoy_cluster_outlier_detection_ejections_enforced_total", COUNTER, "Ejections.", |c| {
        c.stats.ejections.get()
    }),
    ("envoy_cluster_upstream_cx_overflow", COUNTER, "Connections over the limit.", |c| {
        c.stats.overflows.get()
    }),
    ("envoy_cluster_upstream_cx_none_healthy", COUNTER, "Calls without an endpoint.", |c| {
        c.stats.unavailable.get()
    }),
    ("envoy_cluster_upstream_cx_rx_bytes_total", COUNTER, "Bytes received from endpoints.", |c| {
        c.stats.traffic.received.get()
    }),
    ("envoy_cluster_upstream_cx_tx_bytes_total", COUNTER, "Bytes sent to endpoints.", |c| {
        c.stats.traffic.sent.get()
    }),
];

const MEMBERSHIP_METRICS: &[Metric<ClusterEntry>] = &[
    ("envoy_cluster_membership_total", GAUGE, "Endpoints.", |c| {
        count_endpoints(c, EndpointList::len)
    }),
    ("envoy_cluster_membership_healthy", GAUGE, "Healthy endpoints.", |c| {
        count_endpoints(c, EndpointList::healthy_count)
    }),
];

impl Counters {
    /// Serializes the statistics of every listener and cluster.
    pub fn prometheus(&self) -> String {
        let registry = self.registry();
        let status = self.status();
        let proxy = label("local_cluster", &registry.service);
        let listeners = registry.listeners.iter().map(|entry| {
            // Envoy replaces the colons of an address.
            let address = label("envoy_listener_address", &entry.address.replace(':', "_"));
            (format!("{proxy},{address},{}", label("listener", &entry.name)), entry)
        });
        let clusters = registry
            .clusters
            .iter()
            .map(|entry| (format!("{proxy},{}", label("envoy_cluster_name", &entry.name)), entry));
        let listeners: Vec<_> = listeners.collect();
        let mut clusters: Vec<_> = clusters.collect();
        let mut page = Page::default();
        page.table(LISTENER_METRICS, &listeners);
        let responses = listeners.iter().map(|(labels, entry)| (labels, &entry.stats.responses));
        page.responses("envoy_listener_http_downstream_rq_xx", responses);
        page.table(CLUSTER_METRICS, &clusters);
        let responses = clusters.iter().map(|(labels, entry)| (labels, &entry.stats.responses));
        page.responses("envoy_cluster_upstream_rq_xx", responses);
        clusters.retain(|(_, entry)| entry.endpoints.is_some());
        page.table(MEMBERSHIP_METRICS, &clusters);
        let name = "consul_proxy_warnings";
        page.header(name, GAUGE, "Settings that have no effect, or that close a listener.");
        page.sample(name, &proxy, status.warnings.len() as u64);
        let name = "envoy_control_plane_connected_state";
        page.header(name, GAUGE, "1 while the proxy receives updates from its agent.");
        page.sample(name, &proxy, status.config_error.is_none().into());
        page.0
    }
}

#[derive(Default)]
struct Page(String);

// Writing to a `String` cannot fail.
impl Page {
    fn header(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn sample(&mut self, name: &str, labels: &str, value: u64) {
        let _ = writeln!(self.0, "{name}{{{labels}}} {value}");
    }

    fn table<T>(&mut self, metrics: &[Metric<T>], entries: &[(String, &T)]) {
        for (name, kind, help, value) in metrics {
            self.header(name, kind, help);
            for (labels, entry) in entries {
                self.sample(name, labels, value(entry));
            }
        }
    }

    /// Omits the classes without a response, so that TCP listeners and clusters add no series.
    fn responses<'e>(
        &mut self,
        name: &str,
        entries: impl Iterator<Item = (&'e String, &'e Responses)>,
    ) {
        self.header(name, COUNTER, "HTTP responses by class.");
        for (labels, responses) in entries {
            for (class, counter) in (1..).zip(&responses.0).filter(|(_, count)| count.get() > 0) {
                let labels = format!("{labels},envoy_response_code_class=\"{class}\"");
                self.sample(name, &labels, counter.get());
            }
        }
    }
}

fn label(name: &str, value: &str) -> String {
    let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    format!("{name}=\"{value}\"")
}

fn count_endpoints(cluster: &ClusterEntry, count: fn(&EndpointList) -> usize) -> u64 {
    let Some(slot) = &cluster.endpoints else { return 0 };
    count(&slot.get().endpoints) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_label_values() {
        assert_eq!(label("name", "a\"b\\c\nd"), r#"name="a\"b\\c\nd""#);
    }
}
