//! `GET /v1/agent/monitor`: streams the log until the client disconnects or the agent stops.

use std::convert::Infallible;

use agent::{Agent, AgentAction, LogReader};
use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use model::Caller;
use tokio_util::sync::CancellationToken;
use tracing::Level;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// The state of one log stream.
struct LogStream {
    reader: LogReader,
    as_json: bool,
    stopping: CancellationToken,
    agent: Agent,
    /// The caller that opened the stream. The stream ends if this caller loses `agent:read`.
    caller: Caller,
}

/// `GET /v1/agent/monitor?loglevel=…&logjson`
pub(super) async fn monitor(call: Call) -> Result<Reply, HttpError> {
    call.authorize(AgentAction::ReadAgent)?;
    let name = call.params.value("loglevel").unwrap_or("info");
    let level = parse_level(name)
        .ok_or_else(|| HttpError::bad_request(format!("Unknown log level: {name}")))?;
    let as_json = call.flag_param("logjson")?;
    let agent = call.api.agent();
    let log = agent.log().ok_or_else(|| {
        let text = "log streaming is not available in this process; read its log output directly";
        HttpError::new(StatusCode::NOT_IMPLEMENTED, text)
    })?;
    let stopping = agent.stopping().clone();
    let (agent, caller) = (agent.clone(), call.caller.clone());
    let state = LogStream { reader: log.subscribe(level), as_json, stopping, agent, caller };
    let lines = futures_util::stream::unfold(state, |mut state| async move {
        let line = state.next().await?;
        Some((Ok::<_, Infallible>(Frame::data(Bytes::from(line))), state))
    });
    Ok(Reply::stream(StreamBody::new(lines).boxed_unsync()))
}

impl LogStream {
    async fn next(&mut self) -> Option<String> {
        let line = loop {
            self.agent.cluster().prepare(&self.caller).await;
            let identity = self.agent.cluster().identify(&self.caller).ok()?;
            self.agent.authorize(&self.caller, AgentAction::ReadAgent).ok()?;
            tokio::select! {
                line = self.reader.next() => break line?,
                () = self.stopping.cancelled() => return None,
                () = identity.changed() => {}
            }
        };
        Some(if self.as_json { line.to_json() } else { line.to_text() })
    }
}

/// Parses a log level, ignoring case.
fn parse_level(name: &str) -> Option<Level> {
    match name.to_ascii_lowercase().as_str() {
        "trace" => Some(Level::TRACE),
        "debug" => Some(Level::DEBUG),
        "info" => Some(Level::INFO),
        "warn" => Some(Level::WARN),
        "err" | "error" => Some(Level::ERROR),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_levels_are_case_insensitive() {
        assert_eq!(
            (parse_level("ERR"), parse_level("Info")),
            (Some(Level::ERROR), Some(Level::INFO))
        );
        assert_eq!(parse_level("loud"), None);
    }
}
