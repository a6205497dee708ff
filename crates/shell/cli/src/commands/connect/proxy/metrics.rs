//! `-prometheus-addr`: serves the proxy's metrics and its status.

use std::cell::Cell;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use mesh::HostPort;
use mesh::builtin::Unsupported;
use proxy::{Counters, Handover, Status};
use proxy_session::{AgentClient, ApiError, ApiRequest, ClientFactory, ProxySource};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::from_flags::parse_optional_address;
use super::web_server::{self, Page};
use crate::report::{Failure, ResultExt};

const CONFIG_KEY: &str = "envoy_prometheus_bind_addr";
/// Settings of Envoy's bootstrap that the built-in proxy has no equivalent of.
const ENVOY_KEYS: [&str; 7] = [
    "envoy_dogstatsd_url",
    "envoy_extra_static_listeners_json",
    "envoy_extra_stats_sinks_json",
    "envoy_ready_bind_addr",
    "envoy_stats_bind_addr",
    "envoy_statsd_url",
    "envoy_tracing_json",
];
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Serves on the flag's address, or else on the one in the proxy's registration. Returns only if
/// the flag's address cannot be bound. The other address may come from `proxy-defaults` and suit
/// only one of a machine's proxies, so a problem with it does not stop the proxy.
/// Clears `is_binding` once it has its socket, or needs none.
pub(super) async fn serve(
    flag: Option<&HostPort>,
    source: &ProxySource,
    connect: ClientFactory<'_>,
    counters: Arc<Counters>,
    handover: &Handover,
    is_binding: &Cell<bool>,
) -> Result<(), Failure> {
    let client = AgentClient::new(connect)?;
    let config = async {
        match source {
            ProxySource::Registered(id) => read_config(client, id, &counters).await,
            ProxySource::Flags(_) => Value::Null,
        }
    };
    let serve = |listener| {
        let counters = Arc::clone(&counters);
        web_server::serve(listener, handover, move |uri| ready(page(uri.path(), &counters)))
    };
    if let Some(addr) = flag {
        let listener = bind(addr, handover).await;
        is_binding.set(false);
        let listener = listener.context(&format!("Error listening on -prometheus-addr {addr}"))?;
        match tokio::join!(serve(listener), config).0 {}
    }
    let listener = bind_configured(&config.await, handover).await;
    is_binding.set(false);
    match listener {
        Ok(Some(listener)) => match serve(listener).await {},
        Ok(None) => {}
        Err(reason) => tracing::warn!("{CONFIG_KEY} has no effect: {reason}; set -prometheus-addr"),
    }
    pending().await
}

async fn bind(addr: &HostPort, handover: &Handover) -> std::io::Result<Arc<TcpListener>> {
    let listener = web_server::bind("metrics", addr, handover).await?;
    tracing::info!("serving metrics on http://{addr}/metrics");
    Ok(listener)
}

/// Reads `Proxy.Config` once, as Envoy's bootstrap does, and reports the keys that have no effect.
async fn read_config(mut client: AgentClient<'_>, id: &str, counters: &Counters) -> Value {
    let path = format!("/v1/agent/service/{id}");
    let mut service = loop {
        counters.wait_until_configured().await;
        match client.fetch::<Value>(&ApiRequest::new(Method::GET, &path)).await {
            Ok(service) => break service,
            Err(error) if error.is_auth_error() || matches!(error, ApiError::Decode(_)) => {
                tracing::info!("cannot read {CONFIG_KEY} from the proxy's registration: {error}");
                return Value::Null;
            }
            // The configuration stream reports the same errors.
            Err(_) => sleep(RETRY_DELAY).await,
        }
    };
    let config = service.pointer_mut("/Proxy/Config").map(Value::take).unwrap_or_default();
    for key in ENVOY_KEYS.into_iter().filter(|key| config.get(key).is_some()) {
        counters.add_warning(Unsupported::Ignored { setting: key.to_owned() }.to_string());
    }
    config
}

async fn bind_configured(
    config: &Value,
    handover: &Handover,
) -> Result<Option<Arc<TcpListener>>, String> {
    let text = config[CONFIG_KEY].as_str().unwrap_or_default();
    let addr = parse_optional_address(text, "0.0.0.0").map_err(|error| error.to_string())?;
    let Some(addr) = addr else { return Ok(None) };
    bind(&addr, handover)
        .await
        .map(Some)
        .map_err(|error| format!("failed to listen on {addr}: {error}"))
}

fn page(path: &str, counters: &Counters) -> Page {
    match path {
        "/metrics" => Ok(("text/plain; version=0.0.4", counters.prometheus().into_bytes())),
        "/status" => Ok(("application/json", format!("{:#}\n", status(counters)).into_bytes())),
        _ => Err((StatusCode::NOT_FOUND, "Unknown path; use /metrics or /status\n".to_owned())),
    }
}

fn status(counters: &Counters) -> Value {
    let Status { is_suspended, config_error, closed_listeners, warnings, unavailable } =
        counters.status();
    json!({
        "Suspended": is_suspended, "ConfigError": config_error.unwrap_or_default(),
        "ClosedListeners": closed_listeners, "Warnings": warnings, "Unavailable": unavailable,
    })
}
