//! An echo server that counts its connections.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    task::JoinSet,
};

pub(crate) struct Backend {
    pub(crate) port: u16,
    accepted_count: Arc<AtomicUsize>,
    _tasks: JoinSet<()>,
}

impl Backend {
    /// Starts a server that echoes all input and then sends `trailer` after EOF.
    pub(crate) async fn start(trailer: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let accepted_count = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&accepted_count);
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                counter.fetch_add(1, SeqCst);
                connections.spawn(async move {
                    let (mut reader, mut writer) = stream.split();
                    if tokio::io::copy(&mut reader, &mut writer).await.is_ok() {
                        let _ = writer.write_all(trailer.as_bytes()).await;
                        let _ = writer.shutdown().await;
                    }
                });
                while connections.try_join_next().is_some() {}
            }
        });
        Self { port, accepted_count, _tasks: tasks }
    }

    pub(crate) fn accepted_count(&self) -> usize {
        self.accepted_count.load(SeqCst)
    }
}

/// Sends `text`, half-closes, and returns the full response.
pub(crate) async fn round_trip(
    stream: &mut (impl AsyncReadExt + AsyncWriteExt + Unpin),
    text: &str,
) -> std::io::Result<String> {
    stream.write_all(text.as_bytes()).await?;
    stream.shutdown().await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

/// Asserts that one byte is echoed, and leaves the connection open.
pub(crate) async fn assert_echo(stream: &mut (impl AsyncReadExt + AsyncWriteExt + Unpin)) {
    stream.write_all(b"x").await.unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), b'x');
}
