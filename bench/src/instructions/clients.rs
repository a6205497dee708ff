//! The requests that are counted, and clients that send them in repeatable batches.

use std::time::{Duration, Instant};

use product_tests::poll::WAIT_TIMEOUT;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tokio::time::sleep;

use super::counter::Counter;
use crate::load::Connection;
use crate::usage;

/// Method, path and body.
pub(super) type Request = (&'static str, String, String);

/// Writes one of 1,024 keys of 128 bytes.
pub(super) fn put(number: usize) -> Request {
    let path = format!("/v1/kv/bench/{:02}/{:02}", number % 64, number / 64 % 16);
    ("PUT", path, format!("{number:0128}"))
}

pub(super) fn get(number: usize) -> Request {
    ("GET", put(number % 256).1, String::new())
}

/// Adds a node, an instance and a check to one of 500 services.
pub(super) fn register(number: usize) -> Request {
    registration(&format!("svc-{}", number * 7 % 500), number % 64 * 100_000 + number / 64)
}

pub(super) fn registration(service: &str, node: usize) -> Request {
    let id = format!("{service}-{node}");
    let body = serde_json::json!({
        "Node": format!("node-{node}"),
        "Address": format!("127.0.{}.{}", node / 250 % 250, node % 250 + 1),
        "Service": {
            "ID": id, "Service": service, "Port": 8080, "Tags": ["v1", "zone-a"],
            "Meta": {"version": "1.2.3", "team": "core"},
        },
        "Check": {
            "CheckID": format!("service:{id}"), "Name": "alive", "Status": "passing",
            "ServiceID": id, "Output": "HTTP GET http://127.0.0.1: 200 OK",
        },
    });
    ("PUT", "/v1/catalog/register".to_owned(), body.to_string())
}

/// Serializes a request with the headers of Go's client.
pub(super) fn encode((method, path, body): &Request, token: Option<&str>) -> Vec<u8> {
    let mut head = "Host: 127.0.0.1\r\nUser-Agent: Go-http-client/1.1\r\n".to_owned();
    if !body.is_empty() {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    head.extend(token.map(|token| format!("X-Consul-Token: {token}\r\n")));
    if path.starts_with("/v1/kv/") {
        head += "Accept-Encoding: gzip\r\n";
    }
    format!("{method} {path} HTTP/1.1\r\n{head}\r\n{body}").into_bytes()
}

/// Connections to one agent, which must be a child of this process.
pub(super) struct Clients {
    pid: u32,
    connections: Vec<Connection>,
    token: Option<String>,
    is_native: bool,
}

impl Clients {
    pub(super) async fn open(
        counter: &Counter<'_>,
        pid: u32,
        token: Option<&str>,
        count: usize,
        connect: impl AsyncFn() -> Result<Connection, String>,
    ) -> Result<Self, String> {
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(connect().await?);
        }
        let token = token.map(str::to_owned);
        Ok(Self { pid, connections, token, is_native: counter.is_native() })
    }

    /// Sends the next `count` requests, one on each connection at a time, and checks the responses.
    pub(super) async fn send(
        &mut self,
        requests: &mut (impl Iterator<Item = Request> + ?Sized),
        count: usize,
    ) -> Result<(), String> {
        let token = self.token.as_deref();
        let requests: Vec<_> = requests.take(count).map(|it| encode(&it, token)).collect();
        for batch in requests.chunks(self.connections.len()) {
            // A stopped agent finds the whole batch when it continues, whatever the machine's load.
            let stopped = (!self.is_native && batch.len() > 1).then(|| Stopped::new(self.pid));
            let stopped = stopped.transpose()?;
            for (connection, request) in self.connections.iter_mut().zip(batch) {
                connection.send(request).await?;
            }
            drop(stopped);
            for connection in &mut self.connections[..batch.len()] {
                let response = connection.receive().await?;
                response.ensure_success()?;
                if response.body.trim_ascii() == b"false" {
                    return Err("a write was not applied".to_owned());
                }
            }
            if batch.len() == 1 {
                wait_until_asleep(self.pid, Duration::from_millis(200)).await?;
            }
        }
        Ok(())
    }
}

/// A child process that is stopped until this is dropped.
struct Stopped(Pid);

impl Stopped {
    fn new(pid: u32) -> Result<Self, String> {
        let pid = Pid::from_raw(pid.cast_signed()).ok_or("invalid process ID")?;
        let signalled = kill_process(pid, Signal::STOP);
        match signalled.and_then(|()| waitpid(Some(pid), WaitOptions::UNTRACED)) {
            Ok(Some((_, status))) if status.stopped() => Ok(Self(pid)),
            outcome => Err(format!("cannot stop the agent: {outcome:?}")),
        }
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        // If the process has ended, its connections report that.
        let _ = kill_process(self.0, Signal::CONT);
    }
}

/// Waits for at most `limit` until all threads sleep, so that a request meets an idle process.
pub(super) async fn wait_until_asleep(pid: u32, limit: Duration) -> Result<(), String> {
    let deadline = Instant::now() + limit;
    while !usage::is_asleep(pid)? && Instant::now() < deadline {
        sleep(Duration::from_millis(4)).await;
    }
    Ok(())
}

/// Repeats `attempt` until it succeeds. Calls can time out while Valgrind translates their code.
pub(super) async fn retry<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(300)).await,
            outcome => return outcome,
        }
    }
}
