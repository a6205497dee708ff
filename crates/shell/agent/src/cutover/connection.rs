//! A connection to the RPC port of a Consul server.

use std::{io, net::SocketAddr, time::Duration};

use consul_format::{GoValue, Value, go};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

/// First byte of a connection that carries one call at a time.
pub(super) const CALLS: u8 = 0x00;
/// First byte of a connection that carries one snapshot.
pub(super) const SNAPSHOT: u8 = 0x05;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the start of a snapshot. It is long, because Consul sends nothing until it has
/// written the whole snapshot to its disk.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(300);
const DOWNLOAD_IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const MAX_RESPONSE_ITEMS: usize = 1 << 16;
const MAX_ARCHIVE_BYTES: usize = 2 << 30;
const READ_BYTES: usize = 16 << 10;

#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The connection is unusable.
    #[error("{0}")]
    Broken(#[from] io::Error),
    /// The connection remains usable, and the next call skips the late response.
    #[error("no response in time")]
    TimedOut,
    #[error("{0}")]
    Rejected(String),
}

pub(super) struct Connection {
    /// Distinguishes this connection from others to the same address.
    pub(super) id: u64,
    io: Box<dyn rpc::Io>,
    received: Vec<u8>,
    /// `true` from the sending of a request until its response has been read. The next call must
    /// first skip a pending response.
    is_pending: bool,
}

impl Connection {
    pub(super) async fn open(
        client: &rpc::Client,
        address: SocketAddr,
        protocol: u8,
    ) -> Result<Self, CallError> {
        let opened = timeout(CALL_TIMEOUT, client.connect_to_consul(address, protocol)).await;
        Ok(Self::new(opened.map_err(|_| CallError::TimedOut)??))
    }

    fn new(io: Box<dyn rpc::Io>) -> Self {
        Self { id: rand::random(), io, received: Vec::new(), is_pending: false }
    }

    /// Makes a call. `decode` returns `None` for a response that it does not understand.
    pub(super) async fn call<T>(
        &mut self,
        method: &'static str,
        request: GoValue,
        decode: fn(&Value<'_>) -> Option<T>,
    ) -> Result<T, CallError> {
        if self.is_pending {
            self.receive(2, CALL_TIMEOUT, |_| ()).await?;
        }
        let mut message = go! { "ServiceMethod": method, "Seq": 0u64 }.to_bytes();
        request.write(&mut message);
        self.send(&message).await?;
        let read = move |values: &[Value<'_>]| {
            check_header(&values[0])?;
            decode(&values[1]).ok_or_else(|| malformed(method))
        };
        self.receive(2, CALL_TIMEOUT, read).await?
    }

    /// Requests a snapshot and returns its index. The archive follows on the connection.
    pub(super) async fn start_snapshot(&mut self, request: GoValue) -> Result<u64, CallError> {
        self.send(&request.to_bytes()).await?;
        let read = |values: &[Value<'_>]| {
            check_header(&values[0])?;
            values[0].field("Index").number().ok_or_else(|| malformed("a snapshot request"))
        };
        self.receive(1, SNAPSHOT_TIMEOUT, read).await?
    }

    /// Reads to the end of the connection. The archive's checksums reveal a truncation.
    pub(super) async fn read_archive(mut self) -> Result<Vec<u8>, CallError> {
        while timeout(DOWNLOAD_IDLE_TIMEOUT, self.fill(MAX_ARCHIVE_BYTES))
            .await
            .map_err(|_| CallError::TimedOut)??
        {}
        Ok(self.received)
    }

    async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        self.is_pending = true;
        let write = async {
            self.io.write_all(message).await?;
            self.io.flush().await
        };
        timeout(CALL_TIMEOUT, write).await?
    }

    /// Receives the next `count` values within the time `limit`, and passes them to `read`.
    async fn receive<T>(
        &mut self,
        count: usize,
        limit: Duration,
        read: impl FnOnce(&[Value<'_>]) -> T,
    ) -> Result<T, CallError> {
        let deadline = tokio::time::Instant::now() + limit;
        loop {
            // Try to decode after each read. The values have no length prefix, so only a failure to
            // decode shows that more bytes are needed.
            let mut rest = &self.received[..];
            let values: Result<Vec<_>, _> =
                (0..count).map(|_| Value::read_bounded(&mut rest, MAX_RESPONSE_ITEMS)).collect();
            if let Ok(values) = values {
                let result = read(&values);
                self.received = rest.to_vec();
                self.is_pending = false;
                return Ok(result);
            }
            let filled = tokio::time::timeout_at(deadline, self.fill(MAX_RESPONSE_BYTES)).await;
            if !filled.map_err(|_| CallError::TimedOut)?? {
                let cause = "the server closed the connection; its log has the reason";
                return Err(io::Error::other(cause).into());
            }
        }
    }

    /// Reads more bytes into the buffer. Returns `false` at the end of the connection.
    async fn fill(&mut self, limit: usize) -> io::Result<bool> {
        if self.received.len() > limit {
            return Err(io::Error::other(format!("the response exceeds {} MiB", limit >> 20)));
        }
        self.received.reserve(READ_BYTES);
        Ok(self.io.read_buf(&mut self.received).await? > 0)
    }
}

fn check_header(header: &Value<'_>) -> Result<(), CallError> {
    match header.field("Error").bytes() {
        Some([]) => Ok(()),
        Some(text) => Err(CallError::Rejected(String::from_utf8_lossy(text).into_owned())),
        None => Err(malformed("a request")),
    }
}

fn malformed(request: &str) -> CallError {
    io::Error::other(format!("the response to {request} is malformed")).into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    fn connect() -> (Connection, DuplexStream) {
        let (near, far) = duplex(4 * MAX_RESPONSE_BYTES);
        (Connection::new(Box::new(near)), far)
    }

    fn response(error: &str, number: u8) -> Vec<u8> {
        [go! { "Error": error }.to_bytes(), vec![number]].concat()
    }

    async fn call(connection: &mut Connection) -> Result<u64, String> {
        let called = connection.call("A.B", GoValue::Nil, |body| body.number()).await;
        called.map_err(|error| error.to_string())
    }

    #[tokio::test(start_paused = true)]
    async fn late_response_is_not_taken_for_the_next() {
        let (mut connection, mut server) = connect();
        let responses = [response("", 1), response("", 2), response("denied", 3)].concat();
        server.write_all(&responses[..3]).await.unwrap();
        assert_eq!(call(&mut connection).await.unwrap_err(), "no response in time");
        server.write_all(&responses[3..]).await.unwrap();
        assert_eq!(call(&mut connection).await, Ok(2));
        assert_eq!(call(&mut connection).await.unwrap_err(), "denied");
    }

    #[tokio::test]
    async fn rejects_an_endless_response() {
        let (mut connection, mut server) = connect();
        server.write_all(&vec![0xdb; 2 * MAX_RESPONSE_BYTES]).await.unwrap();
        assert_eq!(call(&mut connection).await.unwrap_err(), "the response exceeds 1 MiB");
    }

    #[tokio::test]
    async fn archive_includes_the_bytes_that_arrived_with_the_header() {
        let (mut connection, mut server) = connect();
        server.write_all(&go! { "Error": "", "Index": 7u64 }.to_bytes()).await.unwrap();
        server.write_all(b"arch").await.unwrap();
        assert_eq!(connection.start_snapshot(GoValue::Nil).await.unwrap(), 7);
        server.write_all(b"ive").await.unwrap();
        drop(server);
        assert_eq!(connection.read_archive().await.unwrap(), b"archive");
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_no_response(bytes: Vec<u8>) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
            runtime.unwrap().block_on(async {
                let (mut connection, mut server) = connect();
                server.write_all(&bytes).await.unwrap();
                server.shutdown().await.unwrap();
                assert!(call(&mut connection).await.is_err());
            });
        }
    }
}
