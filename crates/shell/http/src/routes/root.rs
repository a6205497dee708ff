//! `/`: redirects browsers to the UI.

use http::StatusCode;

use crate::{call::Call, error::Failure, response::reply::Reply};

/// The message shown when the UI is disabled.
pub(crate) const UI_OFF: &str = "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.";

pub(super) async fn page(call: Call) -> Result<Reply, Failure> {
    let ui = &call.api.agent().config().ui;
    if !ui.enabled {
        return Ok(Reply::text(UI_OFF));
    }
    let moved = Reply::bare(StatusCode::MOVED_PERMANENTLY);
    // Browsers would otherwise cache the redirect, even after the UI is disabled.
    Ok(moved.with_header("location", &ui.content_path).with_header("cache-control", "no-cache"))
}
