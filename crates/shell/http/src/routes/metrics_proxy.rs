//! `/v1/internal/ui/metrics-proxy/…`: proxies UI requests to the backend configured in
//! `ui_config.metrics_proxy`.

use std::convert::Infallible;

use agent::metrics_backend::{MetricsProxyError, forward, forwardable_headers};
use futures_util::StreamExt;
use http::{StatusCode, header::CONTENT_LENGTH};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use model::{
    Caller, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
};
use server::ReadOptions;
use state::query::{NamespaceList, PartitionList};

use crate::{call::Call, error::HttpError, response::reply::Reply};

/// `GET /v1/internal/ui/metrics-proxy/PATH`.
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
    require_read_all(&call).await?;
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

/// Requires read access to all nodes and services of every partition and namespace, because one
/// query can return the metrics of any of them.
async fn require_read_all(call: &Call) -> Result<(), HttpError> {
    let cluster = call.cluster();
    let read_all = |resource, tenancy| {
        let (access, names) = (Access::Read, Names::Every);
        Required::Permission(Permission { resource, access, names, tenancy })
    };
    let in_default = [Resource::Node, Resource::Service].map(|it| read_all(it, Tenancy::default()));
    cluster.require(&call.caller, &Required::All(in_default.into()))?;
    // A caller without a token is not told that a list is incomplete.
    let has_token = !matches!(call.caller, Caller::Client(None));
    let lister = if has_token { &call.caller } else { &Caller::Agent };
    let partitions = cluster.query(lister, &PartitionList, ReadOptions::STALE).await?;
    let (mut is_incomplete, mut required) = (partitions.filtered_by_acls, Vec::new());
    for partition in partitions.result.value().iter().map(|row| &row.name) {
        let list = NamespaceList { partition: partition.clone() };
        let namespaces = cluster.query(lister, &list, ReadOptions::STALE).await?;
        is_incomplete |= namespaces.filtered_by_acls;
        required.push(read_all(Resource::Node, Tenancy::of_partition(partition)));
        required.extend(namespaces.result.value().iter().map(|row| {
            let tenancy = Tenancy { partition: partition.clone(), namespace: row.name.clone() };
            read_all(Resource::Service, tenancy)
        }));
    }
    if is_incomplete || cluster.require(&call.caller, &Required::All(required)).is_err() {
        return Err(HttpError::new(
            StatusCode::FORBIDDEN,
            "Permission denied: metrics need service:read and node:read on all names in every \
             partition and namespace",
        ));
    }
    Ok(())
}
