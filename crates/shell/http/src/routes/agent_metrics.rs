//! `GET /v1/agent/metrics…`: the agent's telemetry.

use std::{convert::Infallible, time::Duration};

use agent::{Agent, AgentAction};
use bytes::Bytes;
use http::{StatusCode, header::ACCEPT};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use model::Caller;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::{
    call::Call,
    error::HttpError,
    response::reply::Reply,
    shape::metrics::{Metrics, render_prometheus},
};

/// The reason sent in `X-Consul-Reason` when Prometheus output is disabled. Metrics exporters for
/// Consul match on the start of this text.
const PROMETHEUS_DISABLED: &str = "Prometheus is not enabled since its retention time is not positive: set telemetry.prometheus_retention_time";
/// Interval between documents in a metrics stream.
const STREAM_INTERVAL: Duration = Duration::from_secs(10);

/// `GET /v1/agent/metrics`. Uses the Prometheus format with `?format=prometheus` or an OpenMetrics
/// `Accept` header.
pub(super) async fn metrics(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::ReadAgent)?;
    let agent = call.api.agent();
    let is_prometheus = call.header(ACCEPT).contains("application/openmetrics-text");
    if !is_prometheus && call.params.get("format") != "prometheus" {
        return call.json(&Metrics::collect(agent).await);
    }
    if agent.config().telemetry.prometheus_retention_time.is_zero() {
        // Respond with an empty 200, as Consul does, so that the scraper does not mark the agent as
        // down.
        return Ok(
            Reply::from_status(StatusCode::OK).with_header("x-consul-reason", PROMETHEUS_DISABLED)
        );
    }
    Ok(Reply::prometheus(render_prometheus(agent).await))
}

/// The state of one metrics stream.
struct MetricsStream {
    agent: Agent,
    /// The caller that opened the stream. The stream ends if this caller loses `agent:read`.
    caller: Caller,
    ticks: Interval,
}

/// `GET /v1/agent/metrics/stream`: streams the metrics every ten seconds, as one JSON document per
/// line.
pub(super) async fn stream(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::ReadAgent)?;
    let mut ticks = interval(STREAM_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let state =
        MetricsStream { agent: call.api.agent().clone(), caller: call.caller.clone(), ticks };
    let documents = futures_util::stream::unfold(state, |mut state| async move {
        let document = state.next().await?;
        Some((Ok::<_, Infallible>(Frame::data(document)), state))
    });
    Ok(Reply::stream(StreamBody::new(documents).boxed_unsync()))
}

impl MetricsStream {
    async fn next(&mut self) -> Option<Bytes> {
        self.agent.stopping().run_until_cancelled(self.ticks.tick()).await?;
        self.agent.authorize(&self.caller, AgentAction::ReadAgent).ok()?;
        let mut document = serde_json::to_vec(&Metrics::collect(&self.agent).await).ok()?;
        document.push(b'\n');
        Some(document.into())
    }
}
