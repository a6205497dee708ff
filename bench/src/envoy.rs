//! Generates static configurations and service certificates for two Envoy proxies that act as a
//! sidecar pair.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::connect::CaSettings;
use pki::{NewRoot, ServiceCsr, generate_service_csr, issue_service_leaf, new_root};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

const CERT_LIFETIME: Duration = Duration::from_secs(3_600);
/// A placeholder cluster ID, which also forms the trust domain.
const CLUSTER_ID: &str = "11111111-2222-3333-4444-555555555555";
const TCP_PROXY_TYPE: &str =
    "type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy";
const RBAC_TYPE: &str = "type.googleapis.com/envoy.extensions.filters.network.rbac.v3.RBAC";
const DOWNSTREAM_TLS_TYPE: &str =
    "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext";
const UPSTREAM_TLS_TYPE: &str =
    "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext";

/// The loopback ports that a request passes through.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SidecarPorts {
    /// Upstream listener of the caller's sidecar.
    pub(crate) local: u16,
    /// Public listener of the callee's sidecar.
    pub(crate) public: u16,
    /// Port of the called service.
    pub(crate) service: u16,
}

/// Writes the configuration files of both Envoys. Returns the path for the callee's Envoy, followed
/// by the path for the caller's.
pub(crate) fn write_configs(
    scratch: &Scratch,
    name: &str,
    ports: SidecarPorts,
) -> Result<[PathBuf; 2], String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|e| e.to_string())?.as_secs();
    let root = new_root(CLUSTER_ID, &CaSettings::default(), now).map_err(|e| e.to_string())?;
    let write = |service: &str, config: &Value| {
        let file = format!("{name}-{service}.json");
        scratch.write(&file, &config.to_string()).map_err(|e| format!("{file}: {e}"))
    };
    Ok([
        write("db", &inbound_config(&tls_context(&root, "db", now)?, ports))?,
        write("web", &outbound_config(&tls_context(&root, "web", now)?, ports))?,
    ])
}

fn spiffe_uri(service: &str) -> String {
    format!("spiffe://{CLUSTER_ID}.consul/ns/default/dc/dc1/svc/{service}")
}

/// Returns a TLS context with a new certificate for `service` and the trusted root.
fn tls_context(root: &NewRoot, service: &str, now: u64) -> Result<Value, String> {
    let generated_csr = generate_service_csr(&spiffe_uri(service)).map_err(|e| e.to_string())?;
    let request = ServiceCsr::from_pem(&generated_csr.csr_pem).map_err(|e| e.to_string())?;
    let leaf =
        issue_service_leaf(&root.root, &root.private_key, &request, "dc1", now, CERT_LIFETIME);
    let leaf = leaf.map_err(|e| e.to_string())?;
    Ok(json!({
        "tls_params": {"tls_minimum_protocol_version": "TLSv1_2", "tls_maximum_protocol_version": "TLSv1_3"},
        "tls_certificates": [{
            "certificate_chain": {"inline_string": leaf.chain_pem},
            "private_key": {"inline_string": generated_csr.private_key.expose()},
        }],
        "validation_context": {"trusted_ca": {"inline_string": root.root.root_cert}},
    }))
}

/// Returns the configuration of the callee's Envoy. Its RBAC filter admits only the caller, as an
/// intention would.
fn inbound_config(tls: &Value, ports: SidecarPorts) -> Value {
    let allowed = json!({"authenticated": {"principal_name": {"exact": spiffe_uri("web")}}});
    let rbac = json!({"@type": RBAC_TYPE, "stat_prefix": "calls", "rules": {"action": "ALLOW", "policies": {
        "callers": {"permissions": [{"any": true}], "principals": [allowed]}}}});
    let socket = json!({"name": "tls", "typed_config":
        {"@type": DOWNSTREAM_TLS_TYPE, "common_tls_context": tls, "require_client_certificate": true}});
    let chain = json!({
        "filters": [{"name": "envoy.filters.network.rbac", "typed_config": rbac}, tcp_proxy_filter()],
        "transport_socket": socket,
    });
    bootstrap_config(ports.public, &chain, ports.service, &Value::Null)
}

/// Returns the configuration of the caller's Envoy, which verifies the callee's SPIFFE ID.
fn outbound_config(tls: &Value, ports: SidecarPorts) -> Value {
    let mut tls = tls.clone();
    tls["validation_context"]["match_typed_subject_alt_names"] =
        json!([{"san_type": "URI", "matcher": {"exact": spiffe_uri("db")}}]);
    let socket = json!({"name": "tls", "typed_config": {"@type": UPSTREAM_TLS_TYPE, "common_tls_context": tls,
        "sni": format!("db.default.dc1.internal.{CLUSTER_ID}.consul")}});
    bootstrap_config(ports.local, &json!({"filters": [tcp_proxy_filter()]}), ports.public, &socket)
}

fn tcp_proxy_filter() -> Value {
    json!({"name": "envoy.filters.network.tcp_proxy", "typed_config":
        {"@type": TCP_PROXY_TYPE, "stat_prefix": "calls", "cluster": "next"}})
}

fn bootstrap_config(listen_port: u16, chain: &Value, upstream_port: u16, socket: &Value) -> Value {
    let socket_address =
        |port: u16| json!({"socket_address": {"address": "127.0.0.1", "port_value": port}});
    let endpoint = json!({"endpoint": {"address": socket_address(upstream_port)}});
    let mut cluster = json!({"name": "next", "type": "STATIC", "connect_timeout": "5s",
        "load_assignment": {"cluster_name": "next", "endpoints": [{"lb_endpoints": [endpoint]}]}});
    if !socket.is_null() {
        cluster["transport_socket"] = socket.clone();
    }
    json!({"static_resources": {
        "listeners": [{"name": "calls", "address": socket_address(listen_port), "filter_chains": [chain]}],
        "clusters": [cluster],
    }})
}
