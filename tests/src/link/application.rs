//! A TCP application and its clients. A request is a length, and the response has that many bytes
//! of a pattern, which the client verifies.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use crate::hosts::TIMEOUT;
use crate::poll;

/// One period of a response. Its length is prime, so that a lost or repeated frame shifts it.
static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| (0..251).cycle().take(4_093).collect());

/// Runs the application until the test's process exits.
pub fn serve(listener: TcpListener) {
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || drop(respond(stream)));
        }
    });
}

fn respond(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let mut length = [0; 8];
        stream.read_exact(&mut length)?;
        chunks(u64::from_be_bytes(length)).try_for_each(|chunk| stream.write_all(chunk))?;
    }
}

fn chunks(length: u64) -> impl Iterator<Item = &'static [u8]> {
    let offsets = (0..length).step_by(PATTERN.len());
    offsets.map(move |offset| &PATTERN[..(length - offset).min(PATTERN.len() as u64) as usize])
}

/// A client's connection to the application.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    received: AtomicU64,
}

impl Connection {
    /// Makes a small call on a new stream, which completes the handshakes of all proxies.
    pub fn open(stream: TcpStream) -> io::Result<Self> {
        stream.set_read_timeout(Some(TIMEOUT))?;
        let connection = Self { stream, received: AtomicU64::new(0) };
        connection.fetch(2)?;
        Ok(connection)
    }

    /// Requests and verifies a response of `length` bytes.
    pub fn fetch(&self, length: u64) -> io::Result<()> {
        (&self.stream).write_all(&length.to_be_bytes())?;
        let mut buffer = vec![0; PATTERN.len()];
        for expected in chunks(length) {
            let chunk = &mut buffer[..expected.len()];
            (&self.stream).read_exact(chunk)?;
            if chunk != expected {
                return Err(io::Error::other("the response has wrong bytes"));
            }
            self.received.fetch_add(expected.len() as u64, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Downloads that continue until they are dropped.
#[derive(Debug)]
pub struct Downloads {
    connections: Vec<Arc<Connection>>,
    first_error: Arc<OnceLock<io::Error>>,
}

impl Downloads {
    pub fn start(connections: Vec<Connection>) -> Self {
        let connections: Vec<_> = connections.into_iter().map(Arc::new).collect();
        let first_error = Arc::new(OnceLock::new());
        for connection in &connections {
            let connection = Arc::clone(connection);
            let first_error = Arc::clone(&first_error);
            std::thread::spawn(move || {
                if let Err(error) = connection.fetch(u64::MAX) {
                    drop(first_error.set(error));
                }
            });
        }
        Self { connections, first_error }
    }

    /// Returns the number of bytes that have arrived, in total.
    pub fn bytes(&self) -> u64 {
        self.counts().sum()
    }

    fn counts(&self) -> impl Iterator<Item = u64> {
        self.connections.iter().map(|it| it.received.load(Ordering::Relaxed))
    }

    /// Waits until `bytes` more have arrived, with some for every download. Panics if one has been
    /// cut or has stalled.
    #[track_caller]
    pub fn advance(&self, bytes: u64) {
        let before: Vec<u64> = self.counts().collect();
        let target = self.bytes() + bytes;
        let outcome = poll::until(poll::WAIT_TIMEOUT, || {
            let all_advanced = self.counts().zip(&before).all(|(now, before)| now > *before);
            let is_done = all_advanced && self.bytes() >= target;
            (is_done || self.first_error.get().is_some()).then_some(()).ok_or(())
        });
        let counts: Vec<u64> = self.counts().collect();
        if let Some(error) = self.first_error.get() {
            panic!("a download failed: {error}; bytes received: {counts:?}");
        }
        assert!(outcome.is_ok(), "the downloads only got from {before:?} to {counts:?} bytes");
    }
}

impl Drop for Downloads {
    fn drop(&mut self) {
        for connection in &self.connections {
            drop(connection.stream.shutdown(Shutdown::Both));
        }
    }
}
