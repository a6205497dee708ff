//! Serves the web UI under `ui_config.content_path`: pages, live updates and static assets.

mod blocked;
mod file;
mod home;
mod hosts;
mod live;
mod page;
mod report;
mod shell;
mod visitor;

use std::{borrow::Cow, net::IpAddr};

use http::{HeaderMap, Method, StatusCode, request::Parts};
use model::Tenancy;

use crate::{
    api::HttpApi, request::client_address::ClientAddress, response::reply::Reply,
    uri::query::Params,
};

/// A request to the web UI.
pub(crate) struct UiRequest {
    api: HttpApi,
    method: Method,
    /// Request path relative to `ui_config.content_path`, not percent-decoded.
    path: String,
    /// Raw query string.
    query: String,
    headers: HeaderMap,
    /// Host and port from the request.
    host: Option<String>,
    /// The client's address; `None` on a Unix socket.
    client: Option<IpAddr>,
}

/// Returns `true` if `path` is under the UI's content path, even if the UI is disabled.
pub(crate) fn is_ui_path(api: &HttpApi, path: &str) -> bool {
    relative_path(api, path).is_some()
}

fn relative_path<'a>(api: &HttpApi, path: &'a str) -> Option<&'a str> {
    let base = &api.agent().config().ui.content_path;
    // The content path without its trailing slash also maps to the home page.
    let is_home = base.strip_suffix('/') == Some(path);
    if is_home { Some("") } else { path.strip_prefix(&**base) }
}

/// Returns the path of the page being loaded or streamed, or `None` for assets and other paths.
pub(crate) fn requested_page<'a>(
    api: &HttpApi,
    path: &'a str,
    params: &Params,
) -> Option<Cow<'a, str>> {
    match relative_path(api, path)? {
        "live" if params.has("page") => {
            let page = params.get("page").split('?').next().unwrap_or_default();
            Some(format!("{}{page}", api.agent().config().ui.content_path).into())
        }
        "" => None,
        rest if rest.starts_with("assets/") => None,
        _ => Some(path.into()),
    }
}

/// Returns the UI request, or `None` if the path is outside the UI or the UI is disabled.
pub(crate) fn ui_request(api: &HttpApi, parts: &Parts) -> Option<UiRequest> {
    let path = relative_path(api, parts.uri.path())?;
    if !api.agent().config().ui.enabled {
        return None;
    }
    Some(UiRequest {
        api: api.clone(),
        method: parts.method.clone(),
        path: path.to_owned(),
        query: parts.uri.query().unwrap_or_default().to_owned(),
        host: shell::request_host(&parts.uri, &parts.headers),
        headers: parts.headers.clone(),
        client: parts.extensions.get::<ClientAddress>().map(|client| client.0.ip().to_canonical()),
    })
}

impl UiRequest {
    /// Routes the request to a redirect, an update stream, an asset or a page.
    pub(crate) async fn reply(self) -> Reply {
        if !matches!(self.method, Method::GET | Method::HEAD) {
            let rejection = Reply::from_status(StatusCode::METHOD_NOT_ALLOWED);
            return rejection.with_header("allow", "GET,HEAD");
        }
        let reply = match self.path.as_str() {
            "" => self.home_reply(&self.ui_caller().await, Tenancy::default()).await,
            // Pages of a datacenter named `live` or `assets` still fall through to the page
            // handler.
            "live" if self.query.contains("page=") => self.stream_updates().await,
            path => match path.strip_prefix("assets/").and_then(|name| self.asset_reply(name)) {
                Some(file) => file,
                None => self.page_reply().await,
            },
        };
        reply.with_header("x-content-type-options", "nosniff")
    }

    fn content_path(&self) -> String {
        self.api.agent().config().ui.content_path.clone()
    }

    fn datacenter(&self) -> &model::Str {
        &self.api.agent().local().node().datacenter
    }
}
