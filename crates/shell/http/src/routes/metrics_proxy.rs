//! `/v1/internal/ui/metrics-proxy/…`: proxies UI requests to the backend configured in
//! `ui_config.metrics_proxy`.

use std::convert::Infallible;

use agent::metrics_backend::{MetricsProxyError, forward, forwardable_headers};
use futures_util::StreamExt;
use http::{StatusCode, header::CONTENT_LENGTH};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use model::{
    Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
};

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/internal/ui/metrics-proxy/PATH`. Requires read access to all nodes and services,
/// because metrics can reveal information about any of them.
pub(super) async fn proxy_metrics(call: Call) -> Result<Reply, HttpError> {
    let agent = call.api.agent();
    if !agent.startup_config().ui.enabled {
        return Err(HttpError::not_found("UI is not enabled"));
    }
    let config = agent.config();
    let proxy = &config.ui.metrics_proxy;
    if proxy.base_url.is_none() {
        return Err(HttpError::not_found(MetricsProxyError::Disabled.to_string()));
    }
    let read_all = |resource| {
        let (access, names) = (Access::Read, Names::Every);
        Required::Permission(Permission { resource, access, names, tenancy: Tenancy::default() })
    };
    let required = Required::All(vec![read_all(Resource::Node), read_all(Resource::Service)]);
    call.cluster().require(&call.caller, &required)?;
    // Never forward the ACL token to the backend.
    let query = call.params.pairs().filter(|(name, _)| *name != "token");
    let response =
        forward(proxy, &call.path_suffix, query, &call.headers).await.map_err(|error| {
            let status = match &error {
                MetricsProxyError::Disabled => StatusCode::NOT_FOUND,
                MetricsProxyError::InvalidPath => StatusCode::BAD_REQUEST,
                MetricsProxyError::Forbidden(_) => StatusCode::FORBIDDEN,
                MetricsProxyError::Failed(_) => StatusCode::BAD_GATEWAY,
            };
            HttpError::new(status, error.to_string())
        })?;
    let (head, body) = response.into_parts();
    let mut headers = forwardable_headers(&head.headers);
    // Keep `Content-Length`, so that the client can detect a truncated response.
    headers.extend(head.headers.get(CONTENT_LENGTH).map(|length| (CONTENT_LENGTH, length.clone())));
    let frames = BodyStream::new(body).take_while(|frame| std::future::ready(frame.is_ok()));
    let frames = frames.filter_map(|frame| std::future::ready(frame.ok().map(Ok::<_, Infallible>)));
    let stream = StreamBody::new(frames).boxed_unsync();
    Ok(Reply::proxied(head.status, headers, stream))
}
