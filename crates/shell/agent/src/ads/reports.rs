//! The OpenTelemetry logs service, at which Envoys report their calls.

use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Context, Poll},
};

use futures_util::{StreamExt, future::BoxFuture, stream};
use proxy_config::ReportKeys;
use tonic::{Status, body::Body, metadata::MetadataMap, server::NamedService};
use xds::traffic::{CHECK_PATH, EXPORT_PATH, KEY_HEADER};

use crate::{dataplane::framing, net::grpc::admission::GrpcCall};

#[derive(Clone, Debug)]
pub(crate) struct ReportService(pub(super) Arc<ReportKeys>);

impl NamedService for ReportService {
    const NAME: &'static str = "opentelemetry.proto.collector.logs.v1.LogsService";
}

impl tower::Service<http::Request<Body>> for ReportService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let keys = Arc::clone(&self.0);
        Box::pin(async move {
            let is_check = request.uri().path() == CHECK_PATH;
            Ok(receive(&keys, request).await.unwrap_or_else(|status| {
                let mut response: Self::Response = status.into_http();
                // Envoy's health check ignores the gRPC status, so report the failure in the HTTP
                // status too. Envoy repeats a failed health check soon.
                if is_check {
                    *response.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
                }
                response
            }))
        })
    }
}

async fn receive(
    keys: &ReportKeys,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let metadata = MetadataMap::from_headers(head.headers);
    let call = GrpcCall::admit("traffic reporting", &metadata, &head.extensions)?;
    let key = metadata.get(KEY_HEADER).and_then(|value| value.to_str().ok());
    let sink = keys.admit(key.unwrap_or_default())?;
    call.permit.keep_connection(&sink.connections);
    let report = match head.uri.path() {
        EXPORT_PATH => framing::read_request(body).await?,
        CHECK_PATH => Vec::new(),
        _ => return Err(Status::unimplemented("only the method Export is served")),
    };
    sink.reports.send(report).await.map_err(|_| Status::unavailable("the xDS stream has ended"))?;
    Ok(framing::respond(stream::iter([Ok(Vec::new())]).boxed(), call.permit))
}

/// Returns this agent's addresses to which an Envoy should try to send its reports, in reverse
/// order.
///
/// The first choice is `local`, where Envoy's xDS stream arrived. The advertised address follows,
/// because `local` is unreachable behind NAT. If neither works, Envoy is given `local` again.
pub(super) fn addresses(local: SocketAddr, advertised: &str) -> Vec<SocketAddr> {
    match advertised.parse::<IpAddr>() {
        Ok(ip) if local.ip().to_canonical() != ip => {
            vec![local, SocketAddr::new(ip, local.port()), local]
        }
        _ => vec![local],
    }
}
