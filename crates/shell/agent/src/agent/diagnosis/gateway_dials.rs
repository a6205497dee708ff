//! Opens and closes connections from a mesh gateway's node, at the request of a server.
//!
//! The server takes the addresses from its catalog. Nothing is sent on a connection.

use std::{io::ErrorKind, net::SocketAddr, time::Duration};

use futures_util::future::join_all;
use model::ServiceKind;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, timeout},
};
use troubleshoot::destination::{DialResult, GatewayDials};

use crate::Agent;

pub(in crate::agent) const METHOD: &str = "gateway-dials";
/// Connect timeout. It allows for one lost packet, which TCP retransmits after a second.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

pub(in crate::agent) async fn serve(agent: &Agent, request: Value) -> Result<Value, String> {
    let local = agent.local();
    let has_gateway = local.proxies().ids().iter().any(|id| {
        local.service(&id.namespace, &id.id).is_some_and(|it| it.kind == ServiceKind::MeshGateway)
    });
    if !has_gateway {
        return Err("no mesh gateway is registered with the agent".to_owned());
    }
    let addresses: Vec<SocketAddr> =
        serde_json::from_value(request).map_err(|error| error.to_string())?;
    let results = join_all(addresses.into_iter().take(GatewayDials::MAX_ADDRESSES).map(dial)).await;
    Ok(json!(results))
}

async fn dial(address: SocketAddr) -> DialResult {
    let start = Instant::now();
    match timeout(CONNECT_TIMEOUT, connector::connect_routable(address)).await {
        // After a slow connect, skip the test below of whether the proxy runs, because the server's
        // request has too little time left for it.
        Ok(Ok(_)) if Instant::now() > start + CONNECT_TIMEOUT / 5 => DialResult::Connected,
        Ok(Ok(mut stream)) => {
            // Test that the proxy runs by closing this end: a running proxy then closes its end
            // too, and a frozen one does not.
            drop(stream.shutdown().await);
            let closed = timeout(CLOSE_TIMEOUT, stream.read_u8()).await;
            if closed.is_ok() { DialResult::Connected } else { DialResult::Unresponsive }
        }
        Err(_) => DialResult::Timeout,
        Ok(Err(error)) => match error.kind() {
            ErrorKind::ConnectionRefused => DialResult::Refused,
            // Linux reports a `prohibit` route as `PermissionDenied`, and a `blackhole` route as
            // `InvalidInput`.
            ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::PermissionDenied
            | ErrorKind::InvalidInput => DialResult::Unreachable,
            _ => DialResult::Untested,
        },
    }
}

#[test]
fn dials_keep_their_released_format() {
    use crate::test_recordings::check_json;

    check_json::<Vec<SocketAddr>>(METHOD, "request");
    check_json::<Vec<DialResult>>(METHOD, "response");
}
