//! `GET /v1/agent/monitor`: streams the log until the client disconnects or the agent stops.

use std::convert::Infallible;

use agent::{Act, Agent, LogReader};
use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use model::Caller;
use tokio_util::sync::CancellationToken;
use tracing::Level;

use crate::{call::Call, error::Failure, response::reply::Reply};

/// The state of one log stream.
struct Following {
    reader: LogReader,
    as_json: bool,
    stopping: CancellationToken,
    agent: Agent,
    /// The stream ends when this caller loses permission.
    caller: Caller,
}

/// `GET /v1/agent/monitor?loglevel=…&logjson`
pub(super) async fn follow(call: Call) -> Result<Reply, Failure> {
    call.permit(Act::Observe)?;
    let name = call.params.value("loglevel").unwrap_or("info");
    let level =
        level(name).ok_or_else(|| Failure::bad_request(format!("Unknown log level: {name}")))?;
    let as_json = call.flag("logjson")?;
    let agent = call.api.agent();
    let log = agent.log().ok_or_else(|| {
        let text = "this process does not publish its log; read it where it is written";
        Failure::new(StatusCode::NOT_IMPLEMENTED, text)
    })?;
    let stopping = agent.stopping().clone();
    let (agent, caller) = (agent.clone(), call.caller.clone());
    let following = Following { reader: log.subscribe(level), as_json, stopping, agent, caller };
    let lines = futures_util::stream::unfold(following, |mut following| async move {
        let line = following.next().await?;
        Some((Ok::<_, Infallible>(Frame::data(Bytes::from(line))), following))
    });
    Ok(Reply::stream(StreamBody::new(lines).boxed_unsync()))
}

impl Following {
    async fn next(&mut self) -> Option<String> {
        let line = loop {
            let identity = self.agent.cluster().identify(&self.caller).ok()?;
            self.agent.permit(&self.caller, Act::Observe).ok()?;
            tokio::select! {
                line = self.reader.next() => break line?,
                () = self.stopping.cancelled() => return None,
                () = identity.changed() => {}
            }
        };
        Some(if self.as_json { line.json() } else { line.text() })
    }
}

/// Parses a log level, ignoring case.
fn level(name: &str) -> Option<Level> {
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
        assert_eq!((level("ERR"), level("Info")), (Some(Level::ERROR), Some(Level::INFO)));
        assert_eq!(level("loud"), None);
    }
}
