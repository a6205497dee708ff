//! `-prometheus-addr`: serves the proxy's metrics and its status.

use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use mesh::HostPort;
use proxy::{Counters, Status};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::sleep;

use super::agent_client::{AgentClient, ClientFactory};
use super::from_flags::parse_optional_address;
use super::session::ProxySource;
use super::web_server::{self, Page};
use crate::client::ClientError;
use crate::report::{Failure, ResultExt};

const CONFIG_KEY: &str = "envoy_prometheus_bind_addr";
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Serves on the flag's address, or else on the one in the proxy's registration. Returns only if
/// the flag's address cannot be bound. The other address may come from `proxy-defaults` and suit
/// only one of a machine's proxies, so a problem with it does not stop the proxy.
pub(super) async fn serve(
    flag: Option<&HostPort>,
    source: &ProxySource,
    connect: ClientFactory<'_>,
    counters: Arc<Counters>,
) -> Result<(), Failure> {
    let listener = match (flag, source) {
        (Some(addr), _) => {
            Some(bind(addr).await.context(&format!("Error listening on -prometheus-addr {addr}"))?)
        }
        (None, ProxySource::Registered(id)) => {
            bind_configured(AgentClient::new(connect)?, id).await.unwrap_or_else(|reason| {
                tracing::warn!("{CONFIG_KEY} has no effect: {reason}; set -prometheus-addr");
                None
            })
        }
        (None, ProxySource::Flags(_)) => None,
    };
    let Some(listener) = listener else { return pending().await };
    match web_server::serve(listener, move |uri| ready(page(uri.path(), &counters))).await {}
}

async fn bind(addr: &HostPort) -> std::io::Result<TcpListener> {
    let listener = TcpListener::bind((&*addr.address, addr.port)).await?;
    tracing::info!("serving metrics on http://{addr}/metrics");
    Ok(listener)
}

/// Reads the address once, as Envoy's bootstrap does.
async fn bind_configured(
    mut client: AgentClient<'_>,
    id: &str,
) -> Result<Option<TcpListener>, String> {
    let path = format!("/v1/agent/service/{id}");
    let service = loop {
        match client.send(|client| client.get(&path)).await.and_then(|response| response.value()) {
            Ok(service) => break service,
            Err(error @ ClientError::Decode(_)) => return Err(error.to_string()),
            // The configuration stream reports the same errors.
            Err(_) => sleep(RETRY_DELAY).await,
        }
    };
    let text = service["Proxy"]["Config"][CONFIG_KEY].as_str().unwrap_or_default();
    let addr = parse_optional_address(text, "0.0.0.0").map_err(|error| error.to_string())?;
    let Some(addr) = addr else { return Ok(None) };
    bind(&addr).await.map(Some).map_err(|error| format!("failed to listen on {addr}: {error}"))
}

fn page(path: &str, counters: &Counters) -> Page {
    match path {
        "/metrics" => Ok(("text/plain; version=0.0.4", counters.prometheus().into_bytes())),
        "/status" => Ok(("application/json", format!("{:#}\n", status(counters)).into_bytes())),
        _ => Err((StatusCode::NOT_FOUND, "Unknown path; use /metrics or /status\n".to_owned())),
    }
}

fn status(counters: &Counters) -> Value {
    let Status { is_suspended, closed_listeners, warnings, unavailable } = counters.status();
    json!({
        "Suspended": is_suspended, "ClosedListeners": closed_listeners,
        "Warnings": warnings, "Unavailable": unavailable,
    })
}
