//! The reasons that a connection ends before it can be authorized.

use std::io;

use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::{chain::ChainKey, client_hello::UNKNOWN_PORT_RESPONSE};

pub(super) enum SetupFailure {
    /// The client disconnected before the handshake completed, as TCP health checks do.
    Disconnected,
    Handshake(String),
    Unmatched(String),
    /// The gateway has no route to the servers of a peered cluster. This is normal while a peering
    /// is being established, because a server may dial the gateway before the new route has
    /// arrived.
    UnroutedPeering(String),
    /// The filter chain carries no traffic.
    Closed(String),
    /// The connection is a site's tunnel, or another proxy's probe.
    NoCall,
}

impl From<io::Error> for SetupFailure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe => Self::Disconnected,
            _ => Self::Handshake(pki::describe_handshake_error(&error)),
        }
    }
}

/// Tells a client that the service lacks the `port` that it has selected.
pub(super) async fn reject_port(
    client: &mut (impl AsyncWrite + Unpin),
    port: &str,
) -> SetupFailure {
    if client.write_all(UNKNOWN_PORT_RESPONSE).await.is_ok() {
        let _ = client.shutdown().await;
    }
    SetupFailure::Unmatched(match port {
        "" => "the caller selected a port without a valid name".to_owned(),
        _ => format!(
            "the service does not offer the port {port:?}: correct the caller's upstream, or list \
             the port at all of the service's sidecars"
        ),
    })
}

pub(super) fn unmatched_failure(key: &ChainKey, has_read_hello: bool) -> SetupFailure {
    let reason = match &key.server_name {
        Some(name) if name.starts_with("server.") && name.rsplit('.').nth(2) == Some("peering") => {
            return SetupFailure::UnroutedPeering(format!(
                "no route to the servers {name:?} yet; if this lasts, run consul peering doctor"
            ));
        }
        Some(name) => format!(
            "the server name {name:?} is not forwarded: check that the service is exported to the \
             caller's cluster"
        ),
        None if has_read_hello => "the client sent no valid TLS server name (SNI)".to_owned(),
        None => "the listener does not accept connections from this address".to_owned(),
    };
    SetupFailure::Unmatched(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_route_to_servers_is_not_reported_as_a_missing_export() {
        let failure = |name: &str| {
            let key = ChainKey { server_name: Some(name.into()), ..ChainKey::default() };
            unmatched_failure(&key, true)
        };
        assert!(matches!(
            failure("server.east.peering.x.consul"),
            SetupFailure::UnroutedPeering(_)
        ));
        assert!(matches!(
            failure("server.default.peering.west.external.x.consul"),
            SetupFailure::Unmatched(_)
        ));
    }
}
