//! `/debug/pprof/trace`: a trace of thread activity, request durations and log lines, in Chrome's
//! trace event format.

use std::{
    convert::Infallible,
    sync::Arc,
    time::{Duration, SystemTime},
};

use agent::{Agent, AgentAction, LogReader};
use bytes::Bytes;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use log_lines::Line;
use model::Caller;
use profiles::ThreadSampler;
use serde_json::{Value, json};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};
use tracing::Level;

use crate::{call::Call, response::reply::Reply};

/// Interval between thread samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// The message that [`trace_request`] logs at trace level.
const REQUEST_MESSAGE: &str = "request measured";
const TRACE_HEADER: &str = r#"{"displayTimeUnit":"ms","traceEvents":[
{"ph":"M","name":"process_name","pid":1,"args":{"name":"consul agent"}},
{"ph":"M","name":"thread_name","pid":1,"tid":0,"args":{"name":"log"}}"#;

/// Emits a trace-level event with a request's method, endpoint and duration.
pub(crate) fn trace_request(method: &str, endpoint: &str, elapsed: Duration) {
    let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
    tracing::trace!(method, endpoint, micros, "{REQUEST_MESSAGE}");
}

/// The state of one streaming trace.
struct TraceStream {
    agent: Agent,
    caller: Caller,
    /// The log subscription; `None` if the caller may not read the log.
    log: Option<LogReader>,
    sampler: ThreadSampler,
    ticks: Interval,
    started: Instant,
    start_time: SystemTime,
    duration: Duration,
    stage: TraceStage,
    /// Number of requests traced so far. The current count serves as the ID of a request's begin
    /// and end events.
    request_count: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TraceStage {
    Header,
    Events,
    Ended,
}

/// Streams trace events as they occur, without buffering the trace.
pub(super) fn stream(call: &Call, duration: Duration) -> Reply {
    let agent = call.api.agent().clone();
    let log = agent.log().filter(|_| call.authorize(AgentAction::ReadAgent).is_ok());
    let mut ticks = interval(SAMPLE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let state = TraceStream {
        log: log.map(|log| log.subscribe(Level::TRACE)),
        caller: call.caller.clone(),
        sampler: ThreadSampler::default(),
        ticks,
        started: Instant::now(),
        start_time: SystemTime::now(),
        duration,
        stage: TraceStage::Header,
        request_count: 0,
        agent,
    };
    let parts = futures_util::stream::unfold(state, |mut state| async move {
        let part = state.next().await?;
        Some((Ok::<_, Infallible>(Frame::data(Bytes::from(part))), state))
    });
    Reply::stream(StreamBody::new(parts).boxed_unsync())
        .with_header("content-disposition", "attachment; filename=\"trace\"")
}

impl TraceStream {
    async fn next(&mut self) -> Option<String> {
        match self.stage {
            TraceStage::Header => {
                self.stage = TraceStage::Events;
                Some(TRACE_HEADER.to_owned())
            }
            TraceStage::Events => {
                let events = self.next_events().await;
                if events.is_empty() {
                    self.stage = TraceStage::Ended;
                    return Some("\n]}\n".to_owned());
                }
                Some(events.iter().map(|event| format!(",\n{event}")).collect())
            }
            TraceStage::Ended => None,
        }
    }

    /// Returns the next trace events. Returns an empty list once the duration has elapsed, the
    /// agent stops or the caller loses permission.
    async fn next_events(&mut self) -> Vec<Value> {
        let mut events = Vec::new();
        while events.is_empty() {
            let now = Instant::now().saturating_duration_since(self.started);
            let is_allowed = self.agent.authorize(&self.caller, AgentAction::ReadOperator).is_ok();
            if now >= self.duration || !is_allowed || self.agent.stopping().is_cancelled() {
                break;
            }
            let line = async {
                match &mut self.log {
                    Some(log) => log.next().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = self.ticks.tick() => {
                    let now = Instant::now().saturating_duration_since(self.started);
                    events = self.sampler.sample(now);
                }
                line = line => match line {
                    Some(line) => events = self.events_from_log_line(&line),
                    None => self.log = None,
                }
            }
        }
        events
    }

    /// Converts a log line to a request span or an instant event.
    fn events_from_log_line(&mut self, line: &Arc<Line>) -> Vec<Value> {
        if self.agent.authorize(&self.caller, AgentAction::ReadAgent).is_err() {
            self.log = None;
            return Vec::new();
        }
        let timestamp = line.timestamp.duration_since(self.start_time).unwrap_or_default();
        let timestamp = u64::try_from(timestamp.as_micros()).unwrap_or(u64::MAX);
        let fields: serde_json::Map<String, Value> =
            line.fields.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        if line.message != REQUEST_MESSAGE {
            let name = format!("{}: {}", line.module, line.message);
            return vec![json!({
                "ph": "i", "s": "t", "cat": "log", "name": name, "pid": 1, "tid": 0, "ts": timestamp,
                "args": fields,
            })];
        }
        self.request_count += 1;
        let text = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
        let name = format!("{} {}", text("method"), text("endpoint"));
        // A blocking query may have started long before the trace did, so its begin event is
        // clamped to the start of the trace.
        let elapsed = fields.get("micros").and_then(Value::as_u64).unwrap_or_default();
        let event = |phase: &str, timestamp: u64| {
            json!({
                "ph": phase, "cat": "request", "name": name, "id": self.request_count, "pid": 1, "tid": 0,
                "ts": timestamp, "args": { "took, µs": elapsed },
            })
        };
        vec![event("b", timestamp.saturating_sub(elapsed)), event("e", timestamp)]
    }
}
