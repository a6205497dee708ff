//! A minimal keep-alive HTTP/1.1 client connection.

use std::net::Ipv4Addr;

use product_tests::poll::WAIT_TIMEOUT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::reply::{BodyLength, HttpResponse, ResponseHead, dechunk};

/// Terminator of a chunked body.
const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// A connection to a loopback port.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    bytes: Vec<u8>,
    dechunked: Vec<u8>,
}

impl Connection {
    pub async fn open(port: u16) -> Result<Self, String> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await;
        let stream = stream.map_err(|e| format!("cannot connect to port {port}: {e}"))?;
        stream.set_nodelay(true).map_err(|e| format!("port {port}: {e}"))?;
        Ok(Self { stream, bytes: Vec::new(), dechunked: Vec::new() })
    }

    /// Adopts a connection, such as one that was opened in another network namespace.
    pub(crate) fn from_std(stream: std::net::TcpStream) -> std::io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Self { stream: TcpStream::from_std(stream)?, bytes: Vec::new(), dechunked: Vec::new() })
    }

    /// Sends a request and reads the response. Fails if the response is incomplete.
    pub async fn exchange(&mut self, request: &[u8]) -> Result<HttpResponse<'_>, String> {
        self.send(request).await?;
        self.receive().await
    }

    pub async fn send(&mut self, request: &[u8]) -> Result<(), String> {
        self.stream.write_all(request).await.map_err(|e| format!("cannot send: {e}"))
    }

    /// Reads the response to the last request.
    pub async fn receive(&mut self) -> Result<HttpResponse<'_>, String> {
        self.bytes.clear();
        let mut head = None;
        loop {
            let read = self.stream.read_buf(&mut self.bytes).await;
            if read.map_err(|e| format!("cannot read the response: {e}"))? == 0 {
                return Err("the server closed the connection before responding".to_owned());
            }
            if head.is_none() {
                head = ResponseHead::parse(&self.bytes)?;
            }
            let Some(ResponseHead { status, index, length, body_start }) = head else { continue };
            match length {
                BodyLength::Fixed(length) if self.bytes.len() >= body_start + length => {
                    return Ok(HttpResponse {
                        status,
                        index,
                        body: &self.bytes[body_start..body_start + length],
                    });
                }
                BodyLength::Chunked
                    if self.bytes.ends_with(LAST_CHUNK)
                        && dechunk(&self.bytes[body_start..], &mut self.dechunked).is_some() =>
                {
                    return Ok(HttpResponse { status, index, body: &self.dechunked });
                }
                _ => {}
            }
        }
    }

    /// Like [`Self::exchange`], with a timeout.
    pub async fn exchange_with_timeout(
        &mut self,
        request: &[u8],
    ) -> Result<HttpResponse<'_>, String> {
        let response = tokio::time::timeout(WAIT_TIMEOUT, self.exchange(request)).await;
        response.map_err(|_| format!("request timed out after {WAIT_TIMEOUT:?}"))?
    }
}
