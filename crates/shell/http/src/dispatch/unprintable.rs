//! Requests whose path has a non-printable character.
//!
//! Consul rejects all of them, although a request body can create an object with such a name. Here
//! they read and delete an object that exists, and get Consul's 400 otherwise, which points to a
//! stray newline better than an empty result does.

use http::{Method, StatusCode};

use crate::{
    endpoint::{Endpoint, HandlerFuture},
    uri::path::PathError,
};

/// The endpoints whose path holds a free-form name, by method. A handler that succeeds for an
/// absent object with more than an empty result must reject the name itself.
const ACCEPTED: [(Method, &[&str]); 3] = [
    (
        Method::GET,
        &[
            "/v1/agent/health/service/id/",
            "/v1/agent/health/service/name/",
            "/v1/agent/service/",
            "/v1/catalog/connect/",
            "/v1/catalog/gateway-services/",
            "/v1/catalog/node-services/",
            "/v1/catalog/node/",
            "/v1/catalog/service/",
            "/v1/config-history/",
            "/v1/config/",
            "/v1/coordinate/node/",
            "/v1/health/checks/",
            "/v1/health/connect/",
            "/v1/health/ingress/",
            "/v1/health/node/",
            "/v1/health/service/",
            KV,
            "/v1/query/",
            "/v1/session/node/",
        ],
    ),
    (
        Method::PUT,
        &[
            "/v1/agent/check/deregister/",
            "/v1/agent/check/fail/",
            "/v1/agent/check/pass/",
            "/v1/agent/check/update/",
            "/v1/agent/check/warn/",
            "/v1/agent/service/deregister/",
            "/v1/agent/service/maintenance/",
        ],
    ),
    (Method::DELETE, &["/v1/config-history/", "/v1/config/", KV]),
];
const KV: &str = "/v1/kv/";
const EMPTY_RESULTS: [&[u8]; 3] = [b"[]", b"null", br#"{"Node":null,"Services":null}"#];

pub(super) fn is_accepted(endpoint: &Endpoint, method: &Method) -> bool {
    ACCEPTED.iter().any(|(accepted, paths)| accepted == method && paths.contains(&endpoint.path))
}

/// Replaces a result that found nothing by the error about the path.
pub(super) fn reject_if_absent(endpoint: &Endpoint, handler: HandlerFuture) -> HandlerFuture {
    // A raw value may look like an empty result.
    let may_be_empty = endpoint.path != KV;
    Box::pin(async move {
        let result = handler.await;
        let is_absent = match &result {
            Ok(reply) => {
                let compact = || reply.body.iter().filter(|it| !it.is_ascii_whitespace());
                reply.status == StatusCode::NOT_FOUND
                    || may_be_empty && EMPTY_RESULTS.iter().any(|empty| compact().eq(*empty))
            }
            Err(error) => error.status == StatusCode::NOT_FOUND,
        };
        if is_absent { Err(PathError::Unprintable.into()) } else { result }
    })
}

#[test]
fn every_accepted_endpoint_exists() {
    for (method, paths) in &ACCEPTED {
        for path in *paths {
            let endpoint = crate::routes::ENDPOINTS.iter().find(|it| it.path == *path);
            assert!(endpoint.is_some_and(|it| it.allows(method)), "{method} {path}");
        }
    }
}
