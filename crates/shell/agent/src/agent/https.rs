//! TLS handshake for the HTTPS API.

use std::{io, time::Duration};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::Agent;

/// The ALPN name of HTTP/2.
const H2: &[u8] = b"h2";

/// Time that a client gets to read the alert after a failed handshake.
const PARTING: Duration = Duration::from_secs(1);
/// Maximum number of bytes drained after a failed handshake.
const PARTING_BYTES: u64 = 64 * 1024;

/// An established TLS connection.
#[derive(Debug)]
pub struct Secured<S> {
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
    pub async fn secure<S>(&self, stream: S) -> io::Result<Secured<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let patience = self.config().limits.https_handshake_timeout;
        let handshake = TlsAcceptor::from(self.tls().https()).accept(stream).into_fallible();
        let shaken = if patience.is_zero() {
            handshake.await
        } else {
            tokio::time::timeout(patience, handshake).await?
        };
        let stream = match shaken {
            Ok(stream) => stream,
            Err((error, stream)) => {
                part(stream).await;
                return Err(error);
            }
        };
        let is_http2 = stream.get_ref().1.alpn_protocol() == Some(H2);
        Ok(Secured { stream, is_http2 })
    }
}

/// Closes a connection after a failed handshake. Drains pending input first; otherwise a reset
/// would make the client's OS discard the TLS alert.
async fn part<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S) {
    let parting = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(PARTING_BYTES), &mut tokio::io::sink()).await
    };
    // A timeout or I/O error here is harmless.
    let _ = tokio::time::timeout(PARTING, parting).await;
}
