//! Calls that start at a fixed rate, whether or not the earlier ones have ended.

use std::error::Error;
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use product_tests::hosts::{Host, TIMEOUT};
use product_tests::poll;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::{Protocol, spawn_on};

/// A call that has ended.
#[derive(Debug, Clone)]
pub(crate) struct Call {
    pub(crate) start: Instant,
    pub(crate) duration: Duration,
    /// The status and the trimmed body, or the reason why there was no response.
    pub(crate) response: Result<(u16, String), String>,
}

impl Call {
    pub(crate) const fn is_ok(&self) -> bool {
        matches!(self.response, Ok((200, _)))
    }

    pub(crate) fn was_answered_by(&self, host: &Host) -> bool {
        self.response.as_ref().is_ok_and(|(_, body)| *body == host.name)
    }
}

#[derive(Debug, Default)]
struct State {
    /// The calls in the order of their starts, with `None` for those that are open.
    calls: Vec<Option<Call>>,
    response_length: usize,
}

/// The calls of one host with one protocol, each on a new connection to the sidecar. They continue
/// until this is dropped.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) caller: String,
    pub(crate) protocol: Protocol,
    state: Arc<Mutex<State>>,
}

impl Load {
    pub(crate) fn start(
        caller: &Host,
        protocol: Protocol,
        interval: Duration,
        timeout: Duration,
    ) -> Self {
        let state = Arc::default();
        spawn_on(caller, generate(Arc::downgrade(&state), protocol, interval, timeout));
        Self { caller: caller.name.clone(), protocol, state }
    }

    /// Sets the minimum length of the responses to later calls, in bytes.
    pub(crate) fn set_response_length(&self, length: usize) {
        self.state.lock().unwrap().response_length = length;
    }

    /// Returns the calls from `since` up to the first open one. Successes end sooner than
    /// timeouts, so the later ones would look better than they are.
    pub(crate) fn calls(&self, since: Instant) -> Vec<Call> {
        let state = self.state.lock().unwrap();
        let ended = state.calls.iter().map_while(Option::as_ref);
        ended.filter(|call| call.start >= since).cloned().collect()
    }

    /// Waits until [`Self::calls`] satisfies `is_done`, and returns those calls.
    pub(crate) fn wait(
        &self,
        goal: &str,
        since: Instant,
        is_done: impl Fn(&[Call]) -> bool,
    ) -> Result<Vec<Call>, String> {
        poll::until(TIMEOUT, || {
            let calls = self.calls(since);
            if is_done(&calls) {
                return Ok(calls);
            }
            let failed: Vec<_> = calls.iter().filter(|call| !call.is_ok()).collect();
            Err(format!(
                "{self}: expected {goal}; {} of {} calls failed, the last with {:?}",
                failed.len(),
                calls.len(),
                failed.last().map(|call| &call.response)
            ))
        })
    }

    /// Waits until the latest `count` calls have started after `since`, and have succeeded.
    pub(crate) fn wait_for_successes(&self, since: Instant, count: usize) -> Result<(), String> {
        let is_done = |all: &[Call]| all.iter().rev().take_while(|it| it.is_ok()).count() >= count;
        self.wait(&format!("{count} successes in a row"), since, is_done).map(drop)
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{} from {}", self.protocol, self.caller))
    }
}

async fn generate(
    state: Weak<Mutex<State>>,
    protocol: Protocol,
    interval: Duration,
    timeout: Duration,
) {
    // Calls that pile up behind the proxies' start would overload a busy machine.
    let mut is_warm = false;
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for index in 0.. {
        ticks.tick().await;
        let Some(shared) = state.upgrade() else { return };
        shared.lock().unwrap().calls.push(None);
        let start = Instant::now();
        let length = shared.lock().unwrap().response_length;
        let state = state.clone();
        let task = tokio::spawn(async move {
            let response = match tokio::time::timeout(timeout, call(protocol, length)).await {
                Ok(response) => response.map_err(|error| error.to_string()),
                Err(_) => Err("the caller gave up".to_owned()),
            };
            let call = Call { start, duration: start.elapsed(), response };
            let is_ok = call.is_ok();
            if let Some(state) = state.upgrade() {
                state.lock().unwrap().calls[index] = Some(call);
            }
            is_ok
        });
        is_warm = is_warm || task.await.unwrap();
    }
}

async fn call(protocol: Protocol, length: usize) -> Result<(u16, String), Box<dyn Error>> {
    static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
    let path = format!("/{}/{length}", NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, protocol.upstream_port())).await?;
    stream.set_nodelay(true)?;
    let body = Full::<Bytes>::from(path.clone());
    // Dropping the set closes the connection of a caller that gives up.
    let mut tasks = JoinSet::new();
    let response = match protocol {
        Protocol::Tcp => {
            stream.write_all(format!("{path}\n").as_bytes()).await?;
            let mut line = String::new();
            BufReader::new(stream).read_line(&mut line).await?;
            let name = line.strip_suffix('\n').ok_or("the connection was closed")?;
            return Ok((200, name.trim().to_owned()));
        }
        Protocol::Http1 => {
            let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
            tasks.spawn(connection);
            let request = Request::post(path).header("host", "app").body(body)?;
            sender.send_request(request).await?
        }
        Protocol::Http2 => {
            let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
            let (mut sender, connection) = handshake.await?;
            tasks.spawn(connection);
            let request = Request::post(format!("http://app{path}")).body(body)?;
            sender.send_request(request).await?
        }
    };
    let status = response.status().as_u16();
    let body = response.collect().await?.to_bytes();
    Ok((status, String::from_utf8_lossy(&body).trim().to_owned()))
}
