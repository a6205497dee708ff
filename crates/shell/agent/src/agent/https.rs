//! The handshake of the HTTPS API.

use std::{io, time::Duration};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use crate::Agent;

/// The ALPN name of HTTP/2.
const H2: &[u8] = b"h2";

/// How long a client whose handshake failed may take to read why.
const PARTING: Duration = Duration::from_secs(1);
/// Number of bytes that are read from such a client at most.
const PARTING_BYTES: u64 = 64 * 1024;

/// A connection after its handshake.
#[derive(Debug)]
pub struct Secured<S> {
    /// The stream, decrypted.
    pub stream: TlsStream<S>,
    /// Whether the client and this agent agreed on HTTP/2; HTTP/1.1 otherwise.
    pub is_http2: bool,
}

impl Agent {
    /// Shakes hands with a client of the HTTPS API by the rules of the last reload.
    ///
    /// # Errors
    /// When the client fails to meet the TLS rules, hangs up, or takes longer than
    /// `limits.https_handshake_timeout`.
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

/// Ends a connection whose handshake failed. What the client still sends is read first; otherwise
/// its system would drop the alert that tells the reason.
async fn part<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S) {
    let parting = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(PARTING_BYTES), &mut tokio::io::sink()).await
    };
    // A client that does not read the alert is no problem.
    let _ = tokio::time::timeout(PARTING, parting).await;
}
