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
    pub(super) fn start(port: u16) -> Self {
        let port = Arc::new(AtomicU16::new(port));
        let calls = Arc::<Mutex<Vec<Call>>>::default();
        let shared = (Arc::clone(&port), Arc::clone(&calls));
        let mut due = Instant::now();
        let traffic = Traffic::start(move || {
            if Instant::now() >= due {
                due = Instant::now() + INTERVAL;
                let (port, calls) = shared.clone();
                std::thread::spawn(move || {
                    let error = call(port.load(Ordering::Relaxed)).err().map(|e| e.to_string());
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

/// Sends one request on a new connection, which it closes if the response is late.
fn call(port: u16) -> std::io::Result<()> {
    let mut stream = TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), TIMEOUT)?;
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
