//! A notice for HashiCorp Consul agents, whose RPC protocols this server does not serve.
//!
//! Every call gets the same error, framed so that the agent logs it and passes it on to its own
//! clients. Requests are discarded without being parsed.

use std::{io, time::Duration};

use bytes::Bytes;
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::dial::Io;

pub(crate) const NOTICE: &str = "Proconsul servers do not support HashiCorp Consul agents yet; \
    replace the consul binary on that node with Proconsul";

/// Consul's byte for TLS without a client certificate. Calls follow the handshake directly.
pub(crate) const AUTO_ENCRYPT_BYTE: u8 = 0x07;

/// Time for which a connection is answered. The agent reconnects for later calls.
const LIFETIME: Duration = Duration::from_secs(3);

const YAMUX_DATA: u8 = 0;
const YAMUX_WINDOW_UPDATE: u8 = 1;
const YAMUX_PING: u8 = 2;
const YAMUX_SYN: u8 = 1;
const YAMUX_ACK: u8 = 2;
const GRPC_UNIMPLEMENTED: u16 = 12;

#[derive(Clone, Copy, Debug)]
pub(crate) enum ConsulProtocol {
    /// MessagePack calls, or a snapshot request, directly on the connection.
    Direct,
    /// MessagePack calls on yamux streams.
    Yamux,
    Grpc,
    /// Raft, which has no way to report an error.
    Raft,
}

/// The response header of a call. Consul's client matches neither method nor sequence number.
#[derive(Serialize)]
struct ResponseHeader {
    #[serde(rename = "Error")]
    error: &'static str,
}

impl ConsulProtocol {
    pub(crate) fn from_byte(first: u8) -> Option<Self> {
        match first {
            0x00 | 0x05 | AUTO_ENCRYPT_BYTE => Some(Self::Direct),
            0x04 => Some(Self::Yamux),
            0x08 => Some(Self::Grpc),
            0x01 | 0x09 => Some(Self::Raft),
            _ => None,
        }
    }

    pub(crate) async fn send_notice(self, io: Box<dyn Io>) {
        let answer = async {
            match self {
                Self::Direct => answer_direct(io).await,
                Self::Yamux => answer_yamux(io).await,
                Self::Grpc => answer_grpc(io).await.map_err(io::Error::other),
                Self::Raft => Ok(()),
            }
        };
        // The connection is being rejected, so its failure changes nothing.
        let _ = tokio::time::timeout(LIFETIME, answer).await;
    }
}

/// Returns a response header with the notice, and the empty map that must follow it.
fn error_response() -> io::Result<Vec<u8>> {
    let header = ResponseHeader { error: NOTICE };
    let mut response = rmp_serde::to_vec_named(&header).map_err(io::Error::other)?;
    response.push(0x80);
    Ok(response)
}

async fn answer_direct(mut io: Box<dyn Io>) -> io::Result<()> {
    io.write_all(&error_response()?).await?;
    io.flush().await?;
    // Closing with unread input would reset the connection and discard the response.
    tokio::io::copy(&mut io, &mut tokio::io::sink()).await.map(drop)
}

async fn answer_yamux(mut io: Box<dyn Io>) -> io::Result<()> {
    let response = error_response()?;
    let response_length = u32::try_from(response.len()).map_err(io::Error::other)?;
    loop {
        let [_version, kind, _, flags] = io.read_u32().await?.to_be_bytes();
        let (stream, length) = (io.read_u32().await?, io.read_u32().await?);
        if kind == YAMUX_DATA {
            tokio::io::copy(&mut (&mut io).take(length.into()), &mut tokio::io::sink()).await?;
        }
        let (kind, length, payload) = match kind {
            _ if flags & YAMUX_SYN == 0 => continue,
            YAMUX_DATA | YAMUX_WINDOW_UPDATE => (YAMUX_DATA, response_length, response.as_slice()),
            // The length field of a ping is an opaque value to echo.
            YAMUX_PING => (YAMUX_PING, length, [].as_slice()),
            _ => return Ok(()),
        };
        let header = [[0, kind, 0, YAMUX_ACK], stream.to_be_bytes(), length.to_be_bytes()];
        io.write_all(&[header.as_flattened(), payload].concat()).await?;
        io.flush().await?;
    }
}

async fn answer_grpc(io: Box<dyn Io>) -> Result<(), h2::Error> {
    let mut connection = h2::server::Builder::new()
        .max_concurrent_streams(100)
        .max_header_list_size(16 << 10)
        .handshake::<_, Bytes>(io)
        .await?;
    while let Some((_, mut respond)) = connection.accept().await.transpose()? {
        let mut response = http::Response::new(());
        let headers = response.headers_mut();
        headers.insert("content-type", http::HeaderValue::from_static("application/grpc"));
        headers.insert("grpc-status", GRPC_UNIMPLEMENTED.into());
        headers.insert("grpc-message", http::HeaderValue::from_static(NOTICE));
        respond.send_response(response, true)?;
    }
    Ok(())
}
