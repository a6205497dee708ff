//! Runs the queries of configured watches against the HTTP API, in process.

use agent::watches::WatchSource;
use bytes::Bytes;
use config::watch::Watch;
use futures_util::future::BoxFuture;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use serde_json::Value;

use crate::{api::HttpApi, uri::percent::encode_query};

impl WatchSource for HttpApi {
    fn fetch<'a>(
        &'a self,
        watch: &'a Watch,
        after: Option<u64>,
    ) -> BoxFuture<'a, Result<(u64, Value), String>> {
        Box::pin(fetch(self, watch, after))
    }
}

async fn fetch(api: &HttpApi, watch: &Watch, after: Option<u64>) -> Result<(u64, Value), String> {
    let mut request = Request::get(request_target(watch, after));
    if !watch.token.expose().is_empty() {
        request = request.header("x-consul-token", watch.token.expose().as_bytes());
    }
    let request = request.body(Full::<Bytes>::default()).map_err(|error| error.to_string())?;
    let (parts, body) = api.respond(request).await.into_parts();
    let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
    let result = match parts.status {
        StatusCode::NOT_FOUND if watch.query.allows_not_found() => None,
        StatusCode::OK => Some(serde_json::from_slice(&body).map_err(|error| error.to_string())?),
        status => {
            let text = String::from_utf8_lossy(&body);
            return Err(format!("Unexpected response code: {} ({text})", status.as_u16()));
        }
    };
    let index = parts.headers.get("x-consul-index").and_then(|index| index.to_str().ok());
    let index = index.and_then(|index| index.parse().ok());
    Ok((index.ok_or("the response has no X-Consul-Index header")?, watch.query.to_payload(result)))
}

/// Builds the path and query string of a watch request.
fn request_target(watch: &Watch, after: Option<u64>) -> String {
    let query = &watch.query;
    // Escape the name so that it stays a single path segment.
    let name = encode_query(&query.name).replace('+', "%20").replace('.', "%2E");
    let index = after.map(|index| index.to_string());
    let common = [
        ("dc", Some(watch.datacenter.as_str()).filter(|name| !name.is_empty())),
        ("stale", watch.stale.then_some("")),
        ("index", index.as_deref()),
    ];
    let common = common.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let specific = query.parameters.iter().map(|(name, value)| (*name, value.as_str()));
    let pairs =
        specific.chain(common).map(|(name, value)| format!("{name}={}", encode_query(value)));
    format!("{}{name}?{}", query.endpoint, pairs.collect::<Vec<_>>().join("&"))
}
