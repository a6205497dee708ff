//! A forward proxy that requires Basic credentials, allows one target, and can be made to fail.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use crate::hosts::Host;

/// The password of the account `user`, until a test changes it.
pub const PASSWORD: &str = "password";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct State {
    target: String,
    password: String,
    /// The addresses of the target, which are tried in turn, as by a load balancer.
    backends: Vec<SocketAddr>,
    is_forbidden: bool,
    idle_timeout: Option<Duration>,
    accepted: usize,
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

    pub fn set_password(&self, password: &str) {
        password.clone_into(&mut self.state().password);
    }

    /// Makes the proxy respond to every request with status 403.
    pub fn set_forbidden(&self, is_forbidden: bool) {
        self.state().is_forbidden = is_forbidden;
    }

    /// Makes the proxy close each later connection of which one side is silent for `timeout`.
    pub fn set_idle_timeout(&self, timeout: Option<Duration>) {
        self.state().idle_timeout = timeout;
    }

    /// Returns the number of requests that got status 200.
    pub fn accepted(&self) -> usize {
        self.state().accepted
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
        let server = match self.dial(&String::from_utf8_lossy(&head)) {
            Ok(server) => self.track(server)?,
            Err(status) => return write!(&*client, "HTTP/1.1 {status} No\r\n\r\n"),
        };
        self.state().accepted += 1;
        (&*client).write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        std::thread::scope(|scope| {
            scope.spawn(|| relay(&client, &server));
            relay(&server, &client);
        });
        Ok(())
    }

    fn track(&self, stream: TcpStream) -> io::Result<Arc<TcpStream>> {
        let mut state = self.state();
        stream.set_nodelay(true)?;
        stream.set_read_timeout(state.idle_timeout)?;
        let stream = Arc::new(stream);
        state.open.push(Arc::downgrade(&stream));
        Ok(stream)
    }

    /// Connects to the target of a request, or returns the status that rejects it.
    fn dial(&self, request: &str) -> Result<TcpStream, u16> {
        let mut state = self.state();
        let credentials = BASE64_STANDARD.encode(format!("user:{}", state.password));
        if !request.contains(&format!("\r\nProxy-Authorization: Basic {credentials}\r\n")) {
            return Err(407);
        }
        if state.is_forbidden || !request.starts_with(&format!("CONNECT {} ", state.target)) {
            return Err(403);
        }
        state.backends.rotate_left(1);
        let backends = state.backends.clone();
        drop(state);
        let connect = |address| TcpStream::connect_timeout(address, CONNECT_TIMEOUT).ok();
        backends.iter().find_map(connect).ok_or(502)
    }
}

fn relay(mut from: &TcpStream, mut to: &TcpStream) {
    if io::copy(&mut from, &mut to).is_ok() {
        drop(to.shutdown(Shutdown::Write));
    } else {
        drop(from.shutdown(Shutdown::Both));
        drop(to.shutdown(Shutdown::Both));
    }
}
