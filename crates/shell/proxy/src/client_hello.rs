//! Reads the server name and port of a TLS ClientHello without answering it, and writes a probe's.

use std::{io, sync::Arc};

use connector::gateway_report::ReportRequest;
use model::Str;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, crypto::aws_lc_rs, pki_types::ServerName,
    server::Acceptor,
};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Maximum number of bytes that are read in search of a server name.
pub(crate) const MAX_CLIENT_HELLO: usize = 32 * 1024;
/// Fits a ClientHello with a post-quantum key share.
const READ_SIZE: usize = 2048;
/// The ALPN protocol that marks a probe, so that a gateway does not count it as a call.
const PROBE_PROTOCOL: &[u8] = b"consul-probe";
/// A gateway's response to a probe: the TLS alert `close_notify`.
pub(crate) const PROBE_RESPONSE: &[u8] = &[0x15, 3, 3, 0, 2, 1, 0];
/// The response to the selection of an unknown port: the TLS alert `no_application_protocol`.
pub(crate) const UNKNOWN_PORT_RESPONSE: &[u8] = &[0x15, 3, 3, 0, 2, 2, 120];

/// Returns the named port that a client selects. An invalid name is returned as the empty one,
/// which no chain has, so that it cannot reach a log.
pub(crate) fn selected_port(hello: &rustls::server::ClientHello<'_>) -> Option<Str> {
    let name = str::from_utf8(pki::selected_port(hello)?).ok();
    Some(name.filter(|name| model::mesh::port::is_valid_name(name)).unwrap_or_default().into())
}

/// Returns the ClientHello of a probe.
pub(crate) fn probe(name: ServerName<'static>) -> io::Result<Vec<u8>> {
    let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    // A server would log an error if it had no protocol in common.
    config.alpn_protocols = [PROBE_PROTOCOL, b"h2", b"http/1.1"].map(<[u8]>::to_vec).into();
    let mut bytes = Vec::new();
    ClientConnection::new(Arc::new(config), name)
        .map_err(io::Error::other)?
        .write_tls(&mut bytes)?;
    Ok(bytes)
}

#[derive(Debug, Default)]
pub(crate) struct ClientHello {
    /// Everything that was read, which the next reader of the connection must see first.
    pub(crate) bytes: Vec<u8>,
    /// In lowercase. `None` if the client sent no name, or no valid ClientHello within the limit.
    pub(crate) server_name: Option<String>,
    pub(crate) port: Option<Str>,
    pub(crate) report: Option<ReportRequest>,
    pub(crate) is_probe: bool,
}

impl ClientHello {
    /// # Errors
    /// Fails with `UnexpectedEof` if the client closes the connection first.
    pub(crate) async fn read(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut acceptor = Acceptor::default();
        let mut bytes = Vec::new();
        while bytes.len() < MAX_CLIENT_HELLO {
            let start = bytes.len();
            bytes.reserve(READ_SIZE);
            let mut limited = (&mut *socket).take((MAX_CLIENT_HELLO - start) as u64);
            if limited.read_buf(&mut bytes).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let mut rest = bytes.get(start..).unwrap_or_default();
            while !rest.is_empty() {
                let is_read = acceptor.read_tls(&mut rest).is_ok_and(|length| length > 0);
                let accepted = match acceptor.accept() {
                    Ok(None) if is_read => continue,
                    Ok(Some(accepted)) => accepted,
                    Ok(None) | Err(_) => return Ok(Self { bytes, ..Self::default() }),
                };
                let hello = accepted.client_hello();
                let server_name = hello.server_name().map(str::to_ascii_lowercase);
                let report =
                    hello.alpn().and_then(|mut it| it.find_map(ReportRequest::from_protocol));
                let is_probe = hello.alpn().and_then(|mut it| it.next()) == Some(PROBE_PROTOCOL);
                let port = selected_port(&hello);
                return Ok(Self { bytes, server_name, port, report, is_probe });
            }
        }
        Ok(Self { bytes, ..Self::default() })
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use tokio::io::AsyncWriteExt;

    use super::*;

    fn hello_for(name: &'static str) -> Vec<u8> {
        probe(name.try_into().unwrap()).unwrap()
    }

    /// Reads `input` in pieces of at most `chunk_size` bytes.
    fn read(input: &[u8], chunk_size: usize) -> io::Result<ClientHello> {
        let (mut client, mut server) = tokio::io::duplex(chunk_size);
        let write = async move { drop(client.write_all(input).await) };
        let read = async move { ClientHello::read(&mut server).await };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async { tokio::join!(write, read).1 })
    }

    #[test]
    fn stops_reading_an_endless_hello() {
        // A handshake message that announces 65,000 bytes, in records of 16,000 bytes.
        let mut message = vec![1, 0, 0xfd, 0xe8];
        message.resize(64_000, 0);
        let records = message.chunks(16_000).map(|part| [&[22, 3, 1, 0x3e, 0x80], part].concat());
        let hello = read(&records.collect::<Vec<_>>().concat(), 5_000).unwrap();
        assert_eq!((hello.bytes.len(), hello.server_name), (MAX_CLIENT_HELLO, None));
    }

    proptest! {
        #[test]
        fn finds_name_for_any_chunking(chunk_size in 1..3_000_usize) {
            let input = hello_for("DB.east.Consul");
            let hello = read(&input, chunk_size).unwrap();
            prop_assert_eq!(hello.server_name.as_deref(), Some("db.east.consul"));
            prop_assert_eq!((hello.bytes, hello.is_probe), (input, true));
        }

        #[test]
        fn keeps_the_bytes_of_a_damaged_hello(
            damage in vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
            chunk_size in 1..3_000_usize,
        ) {
            let mut input = hello_for("db.east.consul");
            for (index, byte) in damage {
                *index.get_mut(&mut input) = byte;
            }
            match read(&input, chunk_size) {
                Ok(hello) => prop_assert!(!hello.bytes.is_empty() && input.starts_with(&hello.bytes)),
                Err(error) => prop_assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof),
            }
        }
    }
}
