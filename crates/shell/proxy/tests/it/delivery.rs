//! Tests that all sent data reaches a slow reader, regardless of how the sender closes.

use std::io::{self, ErrorKind};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
};
use tokio_rustls::client::TlsStream;

use crate::{
    cluster::Cluster,
    sidecar::{Sidecar, add_upstream, allow_all_plan, connect, connect_tls, empty_plan, free_port},
    wait::{poll_until, with_timeout},
};

/// Payload size in bytes. It exceeds the reader's receive buffer, so most of the payload waits in
/// the proxy's send buffer.
const PAYLOAD_SIZE: usize = 40_000;

/// Creates a socket with a receive buffer of a few kilobytes.
fn small_buffer_socket() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(2_048).unwrap();
    socket
}

/// Reads until EOF or an error, and returns the number of bytes read and the outcome.
async fn read_all(stream: &mut TcpStream) -> (usize, Result<(), ErrorKind>) {
    let mut bytes = Vec::new();
    let end: io::Result<usize> =
        with_timeout("end of stream", stream.read_to_end(&mut bytes)).await;
    (bytes.len(), end.map(drop).map_err(|error| error.kind()))
}

/// Starts a proxy, and sends [`PAYLOAD_SIZE`] bytes through it to an application that does not read
/// them yet. Returns the proxy, the client's TLS stream and the application's stream.
async fn start_stalled_upload() -> (Sidecar, TlsStream<TcpStream>, TcpStream) {
    let home = Cluster::new("home");
    let port = free_port().await;
    let application = small_buffer_socket();
    application.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let application = application.listen(1).unwrap();
    let app_port = application.local_addr().unwrap().port();
    let db = Sidecar::start(allow_all_plan("db", &home, port, app_port), home.leaf("db"));
    let mut caller = connect_tls(port, &home.identity("web"), &home, "db").await.unwrap();
    let (mut stream, _) =
        with_timeout("the application accepts a connection", application.accept()).await.unwrap();
    // Make the client read once, to consume any TLS session tickets. If the client had unread data,
    // closing its socket would send a reset instead of a FIN.
    stream.write_all(b"x").await.unwrap();
    caller.read_u8().await.unwrap();
    caller.write_all(&vec![7; PAYLOAD_SIZE]).await.unwrap();
    caller.flush().await.unwrap();
    let is_relayed = || async { (db.counters.read().inbound_bytes_received > 0).then_some(()) };
    poll_until("the proxy relays", is_relayed).await;
    (db, caller, stream)
}

#[tokio::test]
async fn eof_without_close_notify_delivers_all_and_closes_cleanly() {
    let (_db, caller, mut application) = start_stalled_upload().await;
    drop(caller.into_inner());
    assert_eq!(read_all(&mut application).await, (PAYLOAD_SIZE, Ok(())));
}

#[tokio::test]
async fn eof_inside_record_delivers_complete_records_then_resets() {
    let (_db, caller, mut application) = start_stalled_upload().await;
    let (mut tcp, _) = caller.into_inner();
    tcp.write_all(&[23, 3, 3, 1, 0, 7]).await.unwrap();
    drop(tcp);
    assert_eq!(read_all(&mut application).await, (PAYLOAD_SIZE, Err(ErrorKind::ConnectionReset)));
}

#[tokio::test]
async fn response_before_reset_passes_both_proxies() {
    let home = Cluster::new("home");
    let public = free_port().await;
    let local = free_port().await;
    let application = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let app_port = application.local_addr().unwrap().port();
    let db = Sidecar::start(allow_all_plan("db", &home, public, app_port), home.leaf("db"));
    drop(connect(public).await);
    let mut web_plan = empty_plan("web", &home);
    add_upstream(&mut web_plan, "db", "", local, &home.uri("db"), &[public]);
    let _web = Sidecar::start(web_plan, home.leaf("web"));
    let dial =
        || async { small_buffer_socket().connect(([127, 0, 0, 1], local).into()).await.ok() };
    let mut caller = poll_until("connecting", dial).await;
    let (mut stream, _) =
        with_timeout("the application accepts a connection", application.accept()).await.unwrap();
    stream.write_all(&vec![7; PAYLOAD_SIZE]).await.unwrap();
    let is_relayed =
        || async { (db.counters.read().inbound_bytes_sent == PAYLOAD_SIZE as u64).then_some(()) };
    poll_until("the response has left the application", is_relayed).await;
    stream.set_zero_linger().unwrap();
    drop(stream);
    poll_until("the inbound proxy closes the connection", || async {
        (db.counters.read().open == 0).then_some(())
    })
    .await;
    // Simulate a client that is still sending its request when the application fails.
    caller.write_all(b"more").await.unwrap();
    assert_eq!(read_all(&mut caller).await, (PAYLOAD_SIZE, Err(ErrorKind::ConnectionReset)));
}
