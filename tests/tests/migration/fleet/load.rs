//! Writes and mesh calls that run throughout the test, and the preloaded data.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use product_tests::{mesh::MANAGEMENT_TOKEN, poll};
use serde_json::json;

use super::hosts::{Api, CLIENT, TIMEOUT};

/// Name of each route, its upstream listener, and the port of the application that must respond.
pub(super) const ROUTES: [(&str, Api, u16); 3] = [
    ("within the cluster", Api("10.1.0.11:9001"), 8081),
    ("to the peer", Api("10.1.0.11:9002"), 8082),
    ("from the peer", Api("10.2.0.1:9001"), 8081),
];

pub(super) const PRELOADED_KEYS: usize = 50_000;
pub(super) const PRELOADED_INSTANCES: usize = 10_000;

#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) ended: Instant,
    pub(super) result: Result<(), String>,
}

/// A thread that repeats a numbered request until it is dropped.
pub(super) struct Worker {
    attempts: Arc<Mutex<Vec<Attempt>>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Worker {
    fn start(
        interval: Duration,
        request: impl Fn(usize) -> Result<(), String> + Send + 'static,
    ) -> Self {
        let mut worker = Self { attempts: Arc::default(), stop: Arc::default(), thread: None };
        let attempts = Arc::clone(&worker.attempts);
        let stop = Arc::clone(&worker.stop);
        let mut due = Instant::now();
        worker.thread = Some(std::thread::spawn(move || {
            poll::repeat_while(|| {
                if Instant::now() >= due {
                    due = Instant::now() + interval;
                    let number = attempts.lock().unwrap().len();
                    let result = request(number);
                    attempts.lock().unwrap().push(Attempt { ended: Instant::now(), result });
                }
                !stop.load(Ordering::Relaxed)
            });
        }));
        worker
    }

    pub(super) fn writer(client: Api) -> Self {
        Self::start(Duration::ZERO, move |number| {
            let line = format!("PUT /v1/kv/ledger/{}/{number}?flags={number}", client.0);
            let reply = client.send_once(MANAGEMENT_TOKEN, &line, "value")?;
            if reply.json() == true { Ok(()) } else { Err(reply.body) }
        })
    }

    pub(super) fn caller(upstream: Api, port: u16) -> Self {
        Self::start(Duration::from_millis(200), move |_| call(upstream, port))
    }

    /// Looks up a service at a client agent, and tries each lookup up to `tries` times.
    pub(super) fn resolver(client: Api, tries: usize) -> Self {
        Self::start(Duration::from_millis(200), move |_| {
            (1..tries).fold(look_up(client), |outcome, _| outcome.or_else(|_| look_up(client)))
        })
    }

    pub(super) fn attempts(&self) -> Vec<Attempt> {
        self.attempts.lock().unwrap().clone()
    }

    /// Returns the longest time without a success that ended after `since` or still lasts.
    pub(super) fn longest_pause(&self, since: Instant) -> Duration {
        let successes = self.attempts().into_iter().filter(|attempt| attempt.result.is_ok());
        let times: Vec<_> = successes.map(|ok| ok.ended).chain([Instant::now()]).collect();
        let pauses = times.windows(2).filter(|pair| pair[1] > since);
        pauses.map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// Requires that the writer makes progress, and that all its acknowledged writes are stored.
    pub(super) fn verify_writes(&self, client: Api) -> Result<(), String> {
        let before = self.attempts().len();
        poll::until(TIMEOUT, || match self.attempts()[before..].last() {
            Some(attempt) => attempt.result.clone(),
            None => Err("a write does not return".to_owned()),
        })?;
        let attempts = self.attempts();
        let rows = CLIENT.get(&format!("kv/ledger/{}/?recurse&consistent", client.0))?;
        let rows = rows.as_array().into_iter().flatten();
        let stored: BTreeSet<_> = rows.filter_map(|row| row["Flags"].as_u64()).collect();
        let acknowledged = (0..).zip(attempts).filter(|(_, attempt)| attempt.result.is_ok());
        let lost: Vec<_> = acknowledged.map(|(n, _)| n).filter(|n| !stored.contains(n)).collect();
        if lost.is_empty() { Ok(()) } else { Err(format!("lost {lost:?} of {}", client.0)) }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        drop(self.thread.take().map(JoinHandle::join));
    }
}

/// Calls an upstream on a new connection, so that certificates and intentions are checked again.
pub(super) fn call(upstream: Api, port: u16) -> Result<(), String> {
    let body = upstream.send_once("", "GET /", "")?.body;
    if body == format!("ok from port {port}\n") { Ok(()) } else { Err(body) }
}

/// Requires an address of the service `api` within the timeout of a usual resolver.
pub(super) fn look_up(client: Api) -> Result<(), String> {
    const QUESTION: &[u8] =
        b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03api\x07service\x06consul\0\0\x01\0\x01";
    let mut response = [0; 512];
    let mut exchange = || {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(Duration::from_secs(5)))?;
        socket.connect(client.0.replace(":8500", ":8600"))?;
        socket.send(QUESTION)?;
        socket.recv(&mut response)
    };
    exchange().map_err(|error| error.to_string())?;
    match (response[3] & 15, response[7]) {
        (0, 1..) => Ok(()),
        (code, answers) => Err(format!("response code {code} with {answers} answers")),
    }
}

pub(super) fn preload() -> Result<(), String> {
    const NODES: usize = 500;
    let keys = (0..PRELOADED_KEYS).map(|n| {
        json!({"KV": {"Verb": "set", "Key": format!("preload/{n}"), "Value": "eHh4".repeat(80)}})
    });
    let nodes = (0..NODES).map(|n| {
        let node = json!({"Node": format!("external-{n}"), "Address": "10.1.0.254"});
        json!({"Node": {"Verb": "set", "Node": node}})
    });
    let instances = (0..PRELOADED_INSTANCES).map(|n| {
        let name = format!("preload-{}", n / 100);
        let service = json!({"ID": format!("preload-{n}"), "Service": name, "Port": 80});
        let node = format!("external-{}", n % NODES);
        json!({"Service": {"Verb": "set", "Node": node, "Service": service}})
    });
    let operations: Vec<_> = keys.chain(nodes).chain(instances).collect();
    operations.chunks(64).try_for_each(|chunk| CLIENT.put("txn", &json!(chunk)).map(drop))
}

/// Counts the preloaded keys and instances.
pub(super) fn count_preloaded() -> Result<(usize, usize), String> {
    let count = |path: &str| CLIENT.get(path).map(|rows| rows.as_array().map_or(0, Vec::len));
    let services = 0..PRELOADED_INSTANCES / 100;
    let instances = services.map(|n| count(&format!("catalog/service/preload-{n}")));
    Ok((count("kv/preload/?keys")?, instances.sum::<Result<_, _>>()?))
}
