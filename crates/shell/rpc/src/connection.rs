//! The HTTP/2 settings of both ends, and the setup of an outgoing connection.

use std::{io, net::SocketAddr};

use bytes::Bytes;
use h2::client::SendRequest;
use pki::RpcTlsConfig;
use tokio::io::AsyncWriteExt;
use tokio_rustls::TlsConnector;

use crate::{
    dial::{Dial, Io},
    exclusion::{Excluded, Party, RemovalNotice},
    handshake::{self, Greeting, Hello, RPC_BYTE, Reply, TLS_BYTE},
    keep_alive::{LastRead, Monitored},
    proof::{Challenge, Evidence, Nonce},
    tls::{self, Tls},
    trust::{ClusterInfo, Trust},
};

/// Concurrent calls on one connection. Further calls wait for a free stream.
const MAX_STREAMS: u32 = 65_536;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// Much larger than a stream's window, so that a few stalled readers do not stall other calls.
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
const MAX_FRAME_BYTES: u32 = 64 << 10;
const MAX_HEADER_BYTES: u32 = 8 << 10;

/// Applies the settings to either of `h2`'s builders, which share no trait.
macro_rules! configure {
    ($builder:expr) => {
        $builder
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(MAX_FRAME_BYTES)
            .max_header_list_size(MAX_HEADER_BYTES)
            // Cancelling thousands of blocking queries at once is normal, and must not be taken
            // for a reset flood.
            .max_pending_accept_reset_streams(MAX_STREAMS as usize)
            .max_local_error_reset_streams(None)
    };
}

pub(crate) fn server_builder() -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    #[cfg(feature = "test-util")]
    if let Some(duration) = crate::simulation::reset_stream_duration() {
        builder.reset_stream_duration(duration);
    }
    configure!(builder).max_concurrent_streams(MAX_STREAMS);
    builder
}

/// An established outgoing connection. `driver` must be polled for calls to make progress.
pub(crate) struct Established {
    pub(crate) sender: SendRequest<Bytes>,
    pub(crate) driver: h2::client::Connection<Monitored>,
    pub(crate) last_read: LastRead,
    pub(crate) server: RemoteServer,
}

/// The accepting end of a connection, as of the handshake.
#[derive(Debug)]
pub(crate) struct RemoteServer {
    pub(crate) evidence: Evidence,
    /// `None` for a server before 0.4.0.
    pub(crate) cluster: Option<ClusterInfo>,
    pub(crate) party: Party,
}

pub(crate) enum ConnectError {
    /// A cause that other components report already, such as a server that is down.
    Unreachable(String),
    /// The server is reachable, so the cause is probably the configuration.
    Handshake(String),
}

pub(crate) async fn connect(
    dial: &dyn Dial,
    tls: &Tls,
    trust: &Trust,
    hello: &Hello,
    address: SocketAddr,
) -> Result<Established, ConnectError> {
    let config = tls.current().map_err(|reason| ConnectError::Unreachable(reason.to_owned()))?;
    let io = dial.connect(address).await.map_err(|e| ConnectError::Unreachable(e.to_string()))?;
    let greeted = greet(io, config.as_deref(), trust, hello, address).await;
    let (io, mut server) = greeted.map_err(|error| {
        tls.record_failure(address, &error);
        if !hello.is_server && tls.expected_failures()(&error) {
            return ConnectError::Unreachable(tls::describe_setup_error(&error));
        }
        ConnectError::Handshake(match error.kind() {
            io::ErrorKind::UnexpectedEof
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::BrokenPipe => {
                "the server closed the connection during the handshake; its log has the reason"
                    .to_owned()
            }
            _ => tls::describe_setup_error(&error),
        })
    })?;
    match trust.check_party(&server.party) {
        Ok(()) => {}
        // Keep the connection for the calls that precede an approval.
        Err(Excluded::UnknownServer) => server.evidence.is_void = true,
        Err(Excluded::Removed) => {
            return Err(ConnectError::Unreachable("it was removed from the cluster".to_owned()));
        }
    }
    let (io, last_read) = Monitored::new(io);
    let mut builder = h2::client::Builder::new();
    #[cfg(feature = "test-util")]
    if let Some(duration) = crate::simulation::reset_stream_duration() {
        builder.reset_stream_duration(duration);
    }
    configure!(builder).enable_push(false).initial_max_send_streams(MAX_STREAMS as usize);
    let (sender, driver) =
        builder.handshake(io).await.map_err(|e| ConnectError::Unreachable(e.to_string()))?;
    Ok(Established { sender, driver, last_read, server })
}

pub(crate) async fn connect_to_consul(
    dial: &dyn Dial,
    tls: &Tls,
    address: SocketAddr,
    protocol: u8,
) -> io::Result<Box<dyn Io>> {
    let config = tls.current().map_err(io::Error::other)?;
    let io = dial.connect(address).await?;
    let started = start_tls(io, config.as_deref(), &mut Party::callee(address)).await;
    let (mut io, _) = started.map_err(|it| io::Error::other(tls::describe_setup_error(&it)))?;
    io.write_all(&[protocol]).await?;
    Ok(io)
}

/// Switches to TLS if outgoing connections use it.
async fn start_tls(
    mut io: Box<dyn Io>,
    tls: Option<&RpcTlsConfig>,
    party: &mut Party,
) -> io::Result<(Box<dyn Io>, Evidence)> {
    let mut evidence = Evidence::default();
    if let Some(tls) = tls
        && let Some((config, name)) = tls.client()
    {
        io.write_all(&[TLS_BYTE]).await?;
        let stream = TlsConnector::from(config).connect(name, io).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        evidence.has_server_certificate = tls.names_server(chain);
        party.set_certificates(chain, evidence.has_server_certificate);
        io = Box::new(stream);
    }
    Ok((io, evidence))
}

async fn greet(
    io: Box<dyn Io>,
    tls: Option<&RpcTlsConfig>,
    trust: &Trust,
    hello: &Hello,
    address: SocketAddr,
) -> io::Result<(Box<dyn Io>, RemoteServer)> {
    let mut party = Party::callee(address);
    let (mut io, mut evidence) = start_tls(io, tls, &mut party).await?;
    let secret = trust.secret();
    let nonce = secret.is_some().then(Nonce::random).transpose()?;
    let greeting = Greeting { nonce, ..Greeting::new(hello.clone()) };
    handshake::write(&mut io, &[RPC_BYTE], &greeting).await?;
    let reply: Reply = handshake::read(&mut io).await?;
    if matches!(reply, Reply::Rejected { is_removed: true, .. }) && evidence.has_server_certificate
    {
        trust.record_removal(RemovalNotice { server: address, chain: party.chain.clone() });
    }
    let (theirs, standing) = reply.into_result().map_err(io::Error::other)?;
    party.set_node(&theirs.node_id, &theirs.node_name, true);
    if let Some((secret, ours)) = secret.zip(nonce)
        && let Some(standing) = &standing
        && let Some(theirs) = standing.nonce
    {
        let [dialer, acceptor] = Challenge::pair(address, ours, theirs);
        handshake::write(&mut io, &[], &dialer.respond(secret.expose())).await?;
        evidence.response = standing.response.map(|response| (acceptor, response));
    }
    let cluster = standing.map(|standing| standing.cluster);
    Ok((io, RemoteServer { evidence, cluster, party }))
}
