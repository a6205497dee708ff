//! `/v1/internal/ui/metrics-proxy/…`: proxies UI requests to the backend configured in
//! `ui_config.metrics_proxy`.

use std::convert::Infallible;

use agent::metrics_backend::{NoMetrics, ask, passed_on};
use futures_util::StreamExt;
use http::{StatusCode, header::CONTENT_LENGTH};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use model::{
    Tenancy,
    acl::{Access, Names, Required, Resource, Right},
};

use crate::{call::Call, error::Failure, response::reply::Reply};

/// `GET /v1/internal/ui/metrics-proxy/PATH`. Requires read access to all nodes and services, since
/// metrics reveal them.
pub(super) async fn fetch(call: Call) -> Result<Reply, Failure> {
    let agent = call.api.agent();
    if !agent.first_config().ui.enabled {
        return Err(Failure::not_found("UI is not enabled"));
    }
    let config = agent.config();
    let proxy = &config.ui.metrics_proxy;
    if proxy.base_url.is_none() {
        return Err(Failure::not_found(NoMetrics::Off.to_string()));
    }
    let every = |resource| {
        let (access, names) = (Access::Read, Names::Every);
        Required::Right(Right { resource, access, names, tenancy: Tenancy::default() })
    };
    let all = Required::All(vec![every(Resource::Node), every(Resource::Service)]);
    call.cluster().require(&call.caller, &all)?;
    // Never forward the ACL token to the backend.
    let query = call.params.pairs().filter(|(name, _)| *name != "token");
    let answer = ask(proxy, &call.rest, query, &call.headers).await.map_err(|error| {
        let status = match &error {
            NoMetrics::Off => StatusCode::NOT_FOUND,
            NoMetrics::Path => StatusCode::BAD_REQUEST,
            NoMetrics::Forbidden(_) => StatusCode::FORBIDDEN,
            NoMetrics::Failed(_) => StatusCode::BAD_GATEWAY,
        };
        Failure::new(status, error.to_string())
    })?;
    let (head, body) = answer.into_parts();
    let mut headers = passed_on(&head.headers);
    // Keep `Content-Length`, so that the client can detect a truncated response.
    headers.extend(head.headers.get(CONTENT_LENGTH).map(|length| (CONTENT_LENGTH, length.clone())));
    let frames = BodyStream::new(body).take_while(|frame| std::future::ready(frame.is_ok()));
    let frames = frames.filter_map(|frame| std::future::ready(frame.ok().map(Ok::<_, Infallible>)));
    let stream = StreamBody::new(frames).boxed_unsync();
    Ok(Reply::passed_on(head.status, headers, stream))
}
