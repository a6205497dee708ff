//! `/`: where a person is led who points a browser at the agent.

use http::StatusCode;

use crate::{call::Call, error::Failure, response::reply::Reply};

/// What a person is told where the UI is off.
pub(crate) const UI_OFF: &str = "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.";

pub(super) async fn page(call: Call) -> Result<Reply, Failure> {
    let ui = &call.api.agent().config().ui;
    if !ui.enabled {
        return Ok(Reply::text(UI_OFF));
    }
    let moved = Reply::bare(StatusCode::MOVED_PERMANENTLY);
    // Without this a browser would never ask again, even when the UI has been turned off.
    Ok(moved.with_header("location", &ui.content_path).with_header("cache-control", "no-cache"))
}
