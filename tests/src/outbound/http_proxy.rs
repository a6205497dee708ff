//! A forward proxy that requires Basic credentials, allows one target, and can buffer or fail.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::hosts::Host;
use crate::poll;

/// The password of the account `user`, until a test changes it.
pub const PASSWORD: &str = "password";

/// Time after which the next backend is tried.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a single backend, which allows for lost packets on a distant link.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = 16 << 10;

#[derive(Debug, Default)]
struct State {
    target: String,
    password: String,
    /// The addresses of the target, which are tried in turn, as by a load balancer.
    backends: Vec<SocketAddr>,
    is_forbidden: bool,
    idle_timeout: Option<Duration>,
    buffer_bytes: usize,
    delay: Duration,
    accepted: usize,
    forbidden: usize,
    wrong_passwords: usize,
    open: Vec<Weak<TcpStream>>,
}

/// Handle to a proxy, which runs until the test's process exits.
#[derive(Debug, Clone)]
pub struct HttpProxy(Arc<Mutex<State>>);

impl HttpProxy {
    /// Starts a proxy that allows `CONNECT` only to the `host:port` in `target`.
    pub fn start(host: &Host, port: u16, target: &str) -> Self {
        let state =
            State { target: target.to_owned(), password: PASSWORD.to_owned(), ..State::default() };
        let proxy = Self(Arc::new(Mutex::new(state)));
        let shared = proxy.clone();
        // Threads inherit the network of the thread that starts them.
        host.inside(move || {
            let listener = TcpListener::bind((host.address, port)).unwrap();
            std::thread::spawn(move || {
                for client in listener.incoming().flatten() {
                    let proxy = shared.clone();
                    std::thread::spawn(move || drop(proxy.serve(client)));
                }
            });
        });
        proxy
    }

    pub fn set_backends(&self, backends: Vec<SocketAddr>) {
        self.state().backends = backends;
    }

    /// Replaces the `host:port` that the proxy allows.
    pub fn set_target(&self, target: &str) {
        target.clone_into(&mut self.state().target);
    }

    pub fn set_password(&self, password: &str) {
        password.clone_into(&mut self.state().password);
    }

    /// Makes the proxy respond to every request with status 403.
    pub fn set_forbidden(&self, is_forbidden: bool) {
        self.state().is_forbidden = is_forbidden;
    }

    /// Makes each direction of later connections read up to `bytes` ahead of its receiver.
    pub fn set_buffer(&self, bytes: usize) {
        self.state().buffer_bytes = bytes;
    }

    /// Makes the proxy close each later connection that carries no data for `timeout`.
    pub fn set_idle_timeout(&self, timeout: Option<Duration>) {
        self.state().idle_timeout = timeout;
    }

    /// Returns the number of requests that got status 200.
    pub fn accepted(&self) -> usize {
        self.state().accepted
    }

    /// Returns the number of requests that got status 403.
    pub fn forbidden(&self) -> usize {
        self.state().forbidden
    }

    /// Makes the proxy hold each request for `delay`.
    pub fn set_delay(&self, delay: Duration) {
        self.state().delay = delay;
    }

    pub fn wrong_passwords(&self) -> usize {
        self.state().wrong_passwords
    }

    /// Closes all connections, as a restart does.
    pub fn close_all(&self) {
        let open = std::mem::take(&mut self.state().open);
        for stream in open.iter().filter_map(Weak::upgrade) {
            drop(stream.shutdown(Shutdown::Both));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, client: TcpStream) -> io::Result<()> {
        let client = self.track(client)?;
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            (&*client).read_exact(&mut byte)?;
            head.extend(byte);
        }
        let due = Instant::now() + self.state().delay;
        poll::repeat_while(|| Instant::now() < due);
        let server = match self.dial(&String::from_utf8_lossy(&head)) {
            Ok(server) => self.track(server)?,
            Err(status) => return write!(&*client, "HTTP/1.1 {status} No\r\n\r\n"),
        };
        self.state().accepted += 1;
        (&*client).write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let relay = Relay::new(&self.state());
        std::thread::scope(|scope| {
            scope.spawn(|| relay.copy(&client, &server));
            relay.copy(&server, &client);
        });
        Ok(())
    }

    fn track(&self, stream: TcpStream) -> io::Result<Arc<TcpStream>> {
        let mut state = self.state();
        stream.set_nodelay(true)?;
        let stream = Arc::new(stream);
        state.open.push(Arc::downgrade(&stream));
        Ok(stream)
    }

    /// Connects to the target of a request, or returns the status that rejects it.
    fn dial(&self, request: &str) -> Result<TcpStream, u16> {
        let mut state = self.state();
        let credentials = BASE64_STANDARD.encode(format!("user:{}", state.password));
        if !request.contains(&format!("\r\nProxy-Authorization: Basic {credentials}\r\n")) {
            state.wrong_passwords += 1;
            return Err(407);
        }
        if state.is_forbidden || !request.starts_with(&format!("CONNECT {} ", state.target)) {
            state.forbidden += 1;
            return Err(403);
        }
        state.backends.rotate_left(1);
        let backends = state.backends.clone();
        drop(state);
        let timeout = if backends.len() > 1 { FAILOVER_TIMEOUT } else { CONNECT_TIMEOUT };
        let connect = |address| TcpStream::connect_timeout(address, timeout).ok();
        backends.iter().find_map(connect).ok_or(502)
    }
}

/// The state that both directions of a connection share.
struct Relay {
    buffer_bytes: usize,
    idle_timeout: Option<Duration>,
    last_write: Mutex<Instant>,
}

impl Relay {
    fn new(state: &State) -> Self {
        let State { buffer_bytes, idle_timeout, .. } = *state;
        Self { buffer_bytes, idle_timeout, last_write: Mutex::new(Instant::now()) }
    }

    fn copy(&self, from: &TcpStream, mut to: &TcpStream) {
        let close = move || {
            drop(from.shutdown(Shutdown::Both));
            drop(to.shutdown(Shutdown::Both));
        };
        let (sender, chunks) = mpsc::sync_channel::<Vec<u8>>(self.buffer_bytes / CHUNK_BYTES);
        std::thread::scope(|scope| {
            let reader = scope.spawn(move || self.read(from, &sender));
            for chunk in chunks {
                if to.write_all(&chunk).is_err() {
                    return close();
                }
                *self.last_write.lock().unwrap() = Instant::now();
            }
            match reader.join().unwrap() {
                Ok(()) => drop(to.shutdown(Shutdown::Write)),
                Err(_) => close(),
            }
        });
    }

    fn read(&self, mut from: &TcpStream, chunks: &mpsc::SyncSender<Vec<u8>>) -> io::Result<()> {
        // Wake up early, because the other direction's data also postpones the timeout.
        from.set_read_timeout(self.idle_timeout.map(|timeout| timeout / 10))?;
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            match from.read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(length) => chunks.send(buffer[..length].to_vec()).map_err(io::Error::other)?,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && !self.is_idle() => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.idle_timeout.is_some_and(|it| self.last_write.lock().unwrap().elapsed() >= it)
    }
}
