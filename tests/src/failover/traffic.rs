//! Continuous KV writes, mesh calls and DNS queries. No request is retried.

use std::fmt;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::cluster::WAIT_TIMEOUT;
use crate::{http, poll};

/// Number of requests of each kind before the failure and after the recovery.
const STEADY_REQUESTS: usize = 20;

/// A query for the A records of `backend-service.service.cluster-01.peer.consul`.
const DNS_QUERY: &[u8] = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\
    \x0fbackend-service\x07service\x0acluster-01\x04peer\x06consul\0\0\x01\0\x01";

#[derive(Debug, Clone, Default)]
pub(super) struct Tally {
    pub(super) name: &'static str,
    pub(super) requests: usize,
    failed: usize,
    slowest: Duration,
    pub(super) first_error: Option<String>,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, requests, failed, slowest, .. } = self;
        write!(f, "{name:<32}{requests:>10}{failed:>8}{:>7} ms", slowest.as_millis())
    }
}

#[derive(Debug, Default)]
pub(super) struct Traffic {
    tallies: Vec<Arc<Mutex<Tally>>>,
    threads: Vec<JoinHandle<()>>,
    stop: Arc<AtomicBool>,
}

impl Traffic {
    /// Starts the requests. The first two tallies count the writes through `http_ports`.
    pub(super) fn start(upstream: u16, dns_port: u16, http_ports: [u16; 2]) -> Self {
        let mut traffic = Self::default();
        traffic.repeat("KV writes in cluster-01", move |number| write(http_ports[0], number));
        traffic.repeat("KV writes in cluster-02", move |number| write(http_ports[1], number));
        traffic.repeat("Calls across the peering", move |_| call(upstream).map(drop));
        traffic.repeat("DNS for the imported service", move |_| resolve(dns_port));
        traffic
    }

    fn repeat(
        &mut self,
        name: &'static str,
        request: impl Fn(usize) -> Result<(), String> + Send + 'static,
    ) {
        let tally = Arc::new(Mutex::new(Tally { name, ..Tally::default() }));
        self.tallies.push(Arc::clone(&tally));
        let stop = Arc::clone(&self.stop);
        self.threads.push(std::thread::spawn(move || {
            let mut number = 0;
            poll::repeat_while(|| {
                let start = Instant::now();
                let outcome = request(number);
                let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
                tally.requests += 1;
                tally.slowest = tally.slowest.max(start.elapsed());
                if let Err(error) = outcome {
                    tally.failed += 1;
                    tally.first_error.get_or_insert_with(|| format!("{name}: {error}"));
                }
                number += 1;
                !stop.load(Ordering::Relaxed)
            });
        }));
    }

    pub(super) fn wait_for_more_requests(&self) -> Result<(), String> {
        let before = self.read_tallies();
        poll::until(WAIT_TIMEOUT, || {
            let mut pairs = self.read_tallies().into_iter().zip(&before);
            let slow = pairs.find(|(now, before)| now.requests < before.requests + STEADY_REQUESTS);
            slow.map_or(Ok(()), |(tally, _)| Err(format!("{}: the requests hang", tally.name)))
        })
    }

    pub(super) fn stop(mut self) -> Vec<Tally> {
        self.join();
        self.read_tallies()
    }

    fn join(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }

    fn read_tallies(&self) -> Vec<Tally> {
        let tallies = self.tallies.iter();
        tallies.map(|tally| tally.lock().unwrap_or_else(PoisonError::into_inner).clone()).collect()
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.join();
    }
}

/// Creates a key with `cas=0`, so that a write that is applied twice returns `false`.
fn write(port: u16, number: usize) -> Result<(), String> {
    let reply = http::request(port, "PUT", &format!("/v1/kv/demo/{number}?cas=0"), "value")?;
    let is_stored = reply.status == 200 && reply.json() == true;
    is_stored.then_some(()).ok_or_else(|| format!("{} {}", reply.status, reply.body.trim()))
}

/// Calls the backend over a new connection, which the proxies must authorize.
pub(super) fn call(upstream: u16) -> Result<String, String> {
    let reply = http::request(upstream, "GET", "/", "")?;
    let body = reply.body.trim();
    if reply.status == 200 { Ok(body.to_owned()) } else { Err(format!("{} {body}", reply.status)) }
}

pub(super) fn resolve(port: u16) -> Result<(), String> {
    let mut response = [0; 512];
    let mut exchange = || {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
        socket.connect((Ipv4Addr::LOCALHOST, port))?;
        socket.send(DNS_QUERY)?;
        socket.recv(&mut response)
    };
    exchange().map_err(|e| e.to_string())?;
    match (response[3] & 0xf, u16::from_be_bytes([response[6], response[7]])) {
        (0, 1..) => Ok(()),
        (code, answers) => Err(format!("response code {code} with {answers} answers")),
    }
}
