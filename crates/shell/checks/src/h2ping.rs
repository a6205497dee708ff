//! H2PING checks, which send an HTTP/2 PING frame and no request.

use std::time::Duration;

use h2::{Ping, client};
use model::Str;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    Outcome,
    dial::{dial, tls_handshake},
    tls::TlsOptions,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct H2PingProbe {
    /// Target address, as `host:port`.
    pub(crate) address: Str,
    /// TLS settings; `None` for cleartext HTTP/2.
    pub(crate) tls: Option<TlsOptions>,
}

impl H2PingProbe {
    /// Connects, pings once and disconnects.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        match tokio::time::timeout(timeout, self.connect_and_ping()).await {
            Ok(Ok(())) => Outcome::passing("HTTP2 ping was successful"),
            Ok(Err(error)) => Outcome::critical(error),
            Err(_) => Outcome::critical("HTTP2 ping failed: timed out"),
        }
    }

    async fn connect_and_ping(&self) -> Result<(), String> {
        let failed = |error: String| format!("Failed to dial to {}: {error}", self.address);
        let stream = dial(&self.address).await.map_err(failed)?;
        match &self.tls {
            None => ping(stream).await,
            Some(tls) => {
                let stream = tls_handshake(stream, &self.address, tls, &[b"h2"]).await;
                ping(stream.map_err(failed)?).await
            }
        }
    }
}

async fn ping(stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<(), String> {
    let failed = |error: h2::Error| format!("HTTP2 ping failed: {error}");
    // Dropping the request handle would close the connection.
    let (_requests, mut connection) = client::handshake(stream).await.map_err(failed)?;
    let mut pings =
        connection.ping_pong().ok_or("HTTP2 ping failed: the ping handle is already in use")?;
    tokio::select! {
        response = pings.ping(Ping::opaque()) => response.map(drop).map_err(failed),
        ended = &mut connection => match ended {
            Err(error) => Err(failed(error)),
            Ok(()) => Err("HTTP2 ping failed: the connection was closed".to_owned()),
        },
    }
}

#[cfg(test)]
mod tests {
    use model::CheckStatus;
    use product_tests::poll::WAIT_TIMEOUT;
    use tokio::{io::AsyncWriteExt, net::TcpListener};

    use super::*;

    async fn run(address: String) -> Outcome {
        H2PingProbe { address: address.into(), tls: None }.run(WAIT_TIMEOUT).await
    }

    #[tokio::test]
    async fn passes_only_against_http2_server() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serving = async {
            let (stream, _) = listener.accept().await.unwrap();
            let mut connection = h2::server::handshake(stream).await.unwrap();
            while connection.accept().await.is_some() {}
        };
        let (outcome, ()) = tokio::join!(run(address.clone()), serving);
        assert_eq!(outcome, Outcome::passing("HTTP2 ping was successful"));
        let other = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        };
        let (outcome, ()) = tokio::join!(run(address.clone()), other);
        assert_eq!(outcome.status, CheckStatus::Critical);
        assert!(outcome.output.starts_with("HTTP2 ping failed: "), "{outcome:?}");
        let address = format!("127.0.0.1:{}", product_tests::ports::free_port());
        let refused = run(address.clone()).await.output;
        assert!(refused.starts_with(&format!("Failed to dial to {address}: ")), "{refused}");
    }
}
