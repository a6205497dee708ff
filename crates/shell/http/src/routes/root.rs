//! `/`: redirects browsers to the UI.

use http::StatusCode;

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// The message shown when the UI is disabled.
pub(crate) const UI_DISABLED: &str = "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.";

pub(super) async fn redirect_to_ui(call: Call) -> Result<Reply, HttpError> {
    let ui = &call.api.agent().config().ui;
    if !ui.enabled {
        return Ok(Reply::text(UI_DISABLED));
    }
    let redirect = Reply::from_status(StatusCode::MOVED_PERMANENTLY);
    // Browsers would otherwise cache the redirect, even after the UI is disabled.
    Ok(redirect.with_header("location", &ui.content_path).with_header("cache-control", "no-cache"))
}
