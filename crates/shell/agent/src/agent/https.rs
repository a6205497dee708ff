//! TLS handshake for the HTTPS API.

use std::{io, time::Duration};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::Agent;

/// The ALPN name of HTTP/2.
const H2: &[u8] = b"h2";

/// Time allowed for a client to read the TLS alert after a failed handshake.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of bytes drained after a failed handshake.
const MAX_DRAIN_BYTES: u64 = 64 * 1024;

/// An established TLS connection.
#[derive(Debug)]
pub struct TlsConnection<S> {
    pub stream: TlsStream<S>,
    /// `true` if ALPN negotiated HTTP/2, `false` for HTTP/1.1.
    pub is_http2: bool,
}

impl Agent {
    /// Performs the server-side TLS handshake with the current configuration.
    ///
    /// # Errors
    /// Fails if the handshake is rejected, the client disconnects, or
    /// `limits.https_handshake_timeout` elapses.
    pub async fn accept_tls<S>(&self, stream: S) -> io::Result<TlsConnection<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let timeout = self.config().limits.https_handshake_timeout;
        let handshake = TlsAcceptor::from(self.tls().https()).accept(stream).into_fallible();
        let result = if timeout.is_zero() {
            handshake.await
        } else {
            tokio::time::timeout(timeout, handshake).await?
        };
        let stream = match result {
            Ok(stream) => stream,
            Err((error, stream)) => {
                drain_and_close(stream).await;
                return Err(error);
            }
        };
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(H2);
        Ok(TlsConnection { stream, is_http2 })
    }
}

/// Closes a connection after a failed handshake. Drains pending input first; otherwise a reset
/// would make the client's OS discard the TLS alert.
async fn drain_and_close<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S) {
    let drain = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(MAX_DRAIN_BYTES), &mut tokio::io::sink()).await
    };
    // A timeout or I/O error here is harmless.
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, drain).await;
}
