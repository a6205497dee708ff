//! The source's application, which calls at a steady rate even while calls hang.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use product_tests::mesh::{self, Traffic};

use super::application::BODY;

const INTERVAL: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Calls on one pooled connection. The limit lets a change that affects only new connections reach
/// the calls within the deadline.
const POOLED_CALLS: usize = 4;

/// Idle connections, each with its number of calls.
type Pool = Mutex<Vec<(TcpStream, usize)>>;

#[derive(Clone)]
pub(super) struct Call {
    pub(super) end: Instant,
    pub(super) error: Option<String>,
}

pub(super) struct Caller {
    port: Arc<AtomicU16>,
    /// In the order of their ends.
    calls: Arc<Mutex<Vec<Call>>>,
    _traffic: Traffic,
}

impl Caller {
    pub(super) fn start(port: u16, is_pooled: bool) -> Self {
        let max_calls = if is_pooled { POOLED_CALLS } else { 1 };
        let port = Arc::new(AtomicU16::new(port));
        let calls = Arc::<Mutex<Vec<Call>>>::default();
        let shared = (Arc::clone(&port), Arc::clone(&calls), Arc::<Pool>::default());
        let mut due = Instant::now();
        let traffic = Traffic::start(move || {
            if Instant::now() >= due {
                due = Instant::now() + INTERVAL;
                let (port, calls, pool) = shared.clone();
                std::thread::spawn(move || {
                    let port = port.load(Ordering::Relaxed);
                    let error = call(port, &pool, max_calls).err().map(|e| e.to_string());
                    calls.lock().unwrap().push(Call { end: Instant::now(), error });
                });
            }
            Ok(())
        });
        Self { port, calls, _traffic: traffic }
    }

    pub(super) fn set_port(&self, port: u16) {
        self.port.store(port, Ordering::Relaxed);
    }

    /// Returns all calls so far, once one of them has ended after `time`.
    pub(super) fn wait_for_call_after(&self, time: Instant) -> Vec<Call> {
        mesh::wait("a call ends", || {
            let calls = self.calls.lock().unwrap();
            let has_ended = calls.last().is_some_and(|call| call.end > time);
            has_ended.then(|| calls.clone()).ok_or_else(|| "none has".to_owned())
        })
    }
}

/// Sends one request, and closes the connection if the response is late or an error.
fn call(port: u16, pool: &Pool, max_calls: usize) -> std::io::Result<()> {
    let idle = pool.lock().unwrap().pop();
    let (mut stream, calls) = match idle {
        Some(idle) => idle,
        None => (TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), TIMEOUT)?, 0),
    };
    exchange(&mut stream)?;
    if calls + 1 < max_calls {
        pool.lock().unwrap().push((stream, calls + 1));
    }
    Ok(())
}

fn exchange(stream: &mut TcpStream) -> std::io::Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let padding = "x".repeat(2048);
    let request = format!("GET /orders HTTP/1.1\r\nhost: api\r\nx-padding: {padding}\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    loop {
        let mut buffer = [0; 4096];
        let length = stream.read(&mut buffer)?;
        response.push_str(&String::from_utf8_lossy(&buffer[..length]));
        let status = response.split_once("\r\n").map(|(line, _)| line);
        if length == 0 || status.is_some_and(|line| !line.starts_with("HTTP/1.1 200")) {
            return Err(std::io::Error::other(status.unwrap_or("closed without a response")));
        }
        if response.contains(BODY) {
            return Ok(());
        }
    }
}
