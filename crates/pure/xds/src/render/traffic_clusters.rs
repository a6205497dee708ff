//! The clusters that carry Envoy's reports of its calls to the agent. They add the header with the
//! key that authorizes the reports.

use std::{net::SocketAddr, time::Duration};

use serde_json::{Value, json};

use super::{cluster, output::Output};
use crate::{
    proto::{self, Address, Any, http_health_check::Codec, json_struct},
    resource::ResourceType,
    traffic::{AGENT_CLUSTER, CHECK_PATH, KEY_HEADER, Log, OPEN_CALLS_CLUSTER, Reporting, Target},
};

/// Timeout of the health check. It is short because Envoy uses no new cluster until the first check
/// has finished.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const CHECK_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the name of each cluster, and `true` if its log is paused.
fn clusters(reporting: &Reporting) -> [(&'static str, bool); 3] {
    [
        (Log::Calls.cluster(), reporting.pauses_calls),
        (Log::Failures.cluster(), reporting.pauses_failures),
        (OPEN_CALLS_CLUSTER, reporting.pauses_open_calls),
    ]
}

/// Renders the clusters, except those that are the same as with the `previous` settings. A busy
/// server pauses and resumes one log of some Envoy many times a second.
pub(super) fn render(reporting: &Reporting, previous: Option<&Reporting>, output: &mut Output) {
    let comparable = previous.filter(|old| {
        old.key == reporting.key
            && old.target == reporting.target
            && old.check_interval == reporting.check_interval
    });
    for (name, is_paused) in clusters(reporting) {
        if comparable.is_some_and(|old| clusters(old).contains(&(name, is_paused))) {
            continue;
        }
        // Render an empty cluster for a paused log, because the next xDS stream learns from the
        // cluster's presence that Envoy reports.
        let mut message = proto::Cluster { name: name.into(), ..Default::default() };
        if !is_paused {
            let options = http_options(reporting.key.expose());
            message.typed_extension_protocol_options.insert(cluster::HTTP_OPTIONS.into(), options);
            match reporting.target {
                Target::Bootstrap => cluster::set_failover(&mut message, &[AGENT_CLUSTER.into()]),
                Target::Address { address, certificate } => {
                    set_address(&mut message, address, certificate);
                    if name == Log::Failures.cluster() {
                        message.health_checks.push(health_check(reporting));
                    }
                }
            }
        }
        output.add(ResourceType::Cluster, &name.into(), &message);
    }
}

fn http_options(key: &str) -> Any {
    let filter = |name| format!("type.googleapis.com/envoy.extensions.filters.http.{name}");
    let mutation = json!({
        "@type": filter("header_mutation.v3.HeaderMutation"),
        "mutations": {
            "request_mutations": [{"append": {"header": {"key": KEY_HEADER, "value": key}}}],
        },
    });
    let codec = json!({"@type": filter("upstream_codec.v3.UpstreamCodec")});
    let options = json!({
        // Close idle connections soon: each of Envoy's workers has its own, and each uses memory on
        // the server.
        "common_http_protocol_options": {"idle_timeout": "3s"},
        "explicit_http_config": {"http2_protocol_options": {}},
        "http_filters": [
            {"name": "key", "typed_config": mutation},
            {"name": "codec", "typed_config": codec},
        ],
    });
    pack(cluster::HTTP_OPTIONS, &options)
}

fn set_address(message: &mut proto::Cluster, address: SocketAddr, certificate: Option<[u8; 32]>) {
    let address = Some(Address::tcp(&address.ip().to_canonical().to_string(), address.port()));
    let endpoint = Some(proto::Endpoint { address });
    let only = proto::LbEndpoint { endpoint, ..Default::default() };
    message.load_assignment = Some(cluster::assignment(&message.name, vec![only]));
    message.transport_socket = certificate.map(|hash| {
        let hash = hash.map(|byte| format!("{byte:02x}")).concat();
        let context = json!({"common_tls_context": {
            "alpn_protocols": ["h2"],
            "tls_params": {"tls_maximum_protocol_version": "TLSv1_3"},
            "validation_context": {"verify_certificate_hash": [hash]},
        }});
        let config = pack("envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext", &context);
        proto::TransportSocket { name: "tls".into(), typed_config: Some(config) }
    });
}

fn health_check(reporting: &Reporting) -> proto::HealthCheck {
    let key = reporting.key.expose();
    let header = Some(proto::HeaderValue { key: KEY_HEADER.into(), value: key.clone() });
    proto::HealthCheck {
        timeout: Some(proto::duration(CHECK_TIMEOUT)),
        interval: Some(proto::duration(reporting.check_interval)),
        no_traffic_healthy_interval: Some(proto::duration(reporting.check_interval)),
        no_traffic_interval: Some(proto::duration(CHECK_RETRY_INTERVAL)),
        unhealthy_interval: Some(proto::duration(CHECK_RETRY_INTERVAL)),
        unhealthy_threshold: Some(1),
        healthy_threshold: Some(1),
        reuse_connection: Some(false),
        http_health_check: Some(proto::HttpHealthCheck {
            path: CHECK_PATH.into(),
            request_headers_to_add: vec![proto::HeaderValueOption { header, ..Default::default() }],
            codec_client_type: Codec::Http2.into(),
        }),
    }
}

fn pack(type_name: &str, json: &Value) -> Any {
    let type_url = format!("type.googleapis.com/{type_name}");
    let message = proto::TypedStruct { type_url, value: json.as_object().map(json_struct) };
    Any::pack("xds.type.v3.TypedStruct", &message)
}
