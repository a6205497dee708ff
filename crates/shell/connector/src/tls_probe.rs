//! Tests whether an endpoint answers TLS, for the diagnosis of calls and peerings.
//!
//! The handshake is abandoned at the first byte of the response, so it needs no certificate and
//! reaches no application.

use std::{io, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

/// The content types of the TLS records that answer a ClientHello: an alert and a handshake.
const TLS_RECORD_TYPES: [u8; 2] = [21, 22];

/// An endpoint's reaction to a connection and a ClientHello.
#[derive(Debug)]
pub enum Reaction {
    ConnectFailed(io::Error),
    ConnectTimedOut,
    Tls,
    NotTls,
    Closed,
    Silent,
}

/// Connects and sends `client_hello`. Each of the two steps may take `step_timeout`.
pub async fn probe<S: AsyncRead + AsyncWrite + Unpin>(
    connecting: impl Future<Output = io::Result<S>>,
    client_hello: &[u8],
    step_timeout: Duration,
) -> Reaction {
    match connect(Box::pin(connecting), step_timeout).await {
        Ok(socket) => send_hello(socket, client_hello, step_timeout).await,
        Err(reaction) => reaction,
    }
}

/// Runs the first step of [`probe`].
///
/// # Errors
/// Fails with the endpoint's reaction if no connection is made.
pub async fn connect<S>(
    connecting: impl Future<Output = io::Result<S>>,
    step_timeout: Duration,
) -> Result<S, Reaction> {
    let result = timeout(step_timeout, connecting).await.map_err(|_| Reaction::ConnectTimedOut)?;
    result.map_err(Reaction::ConnectFailed)
}

/// Runs the second step of [`probe`].
pub async fn send_hello<S: AsyncRead + AsyncWrite + Unpin>(
    mut socket: S,
    client_hello: &[u8],
    step_timeout: Duration,
) -> Reaction {
    let exchange = async {
        socket.write_all(client_hello).await?;
        socket.read_u8().await
    };
    match timeout(step_timeout, exchange).await {
        Ok(Ok(byte)) if TLS_RECORD_TYPES.contains(&byte) => Reaction::Tls,
        Ok(Ok(_)) => Reaction::NotTls,
        Ok(Err(_)) => Reaction::Closed,
        Err(_) => Reaction::Silent,
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::io::{DuplexStream, duplex};

    use super::*;

    async fn reaction(connecting: impl Future<Output = io::Result<DuplexStream>>) -> Reaction {
        probe(connecting, b"hello", Duration::from_secs(3)).await
    }

    async fn reaction_with(response: &[u8]) -> Reaction {
        let (client, mut server) = duplex(64);
        server.write_all(response).await.unwrap();
        reaction(ready(Ok(client))).await
    }

    #[tokio::test(start_paused = true)]
    async fn distinguishes_every_reaction() {
        assert!(matches!(reaction_with(&[21]).await, Reaction::Tls));
        assert!(matches!(reaction_with(&[22]).await, Reaction::Tls));
        assert!(matches!(reaction_with(b"HTTP").await, Reaction::NotTls));
        assert!(matches!(reaction_with(b"").await, Reaction::Silent));
        let (closed, _) = duplex(64);
        assert!(matches!(reaction(ready(Ok(closed))).await, Reaction::Closed));
        let refused = ready(Err(io::ErrorKind::ConnectionRefused.into()));
        assert!(matches!(reaction(refused).await, Reaction::ConnectFailed(_)));
        assert!(matches!(reaction(pending()).await, Reaction::ConnectTimedOut));
    }
}
