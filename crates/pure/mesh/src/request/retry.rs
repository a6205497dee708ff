//! Retry policies, with the meaning that Envoy gives each condition.

use http::{HeaderMap, StatusCode};

use crate::plan::Route;

/// Retry conditions and the `grpc-status` that each stands for.
const GRPC_CONDITIONS: [(&str, &str); 5] = [
    ("cancelled", "1"),
    ("deadline-exceeded", "4"),
    ("resource-exhausted", "8"),
    ("internal", "13"),
    ("unavailable", "14"),
];

/// The result of one attempt to send a request.
#[derive(Clone, Copy, Debug)]
pub enum Outcome<'o> {
    ConnectFailure,
    /// The HTTP/2 server reported that it did not process the request.
    RefusedStream,
    /// The connection or stream ended before the response's head.
    Reset,
    Response(StatusCode, &'o HeaderMap),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// Zero if the route has no retry condition.
    pub max_retries: u32,
    conditions: Vec<model::Str>,
    status_codes: Vec<u32>,
}

impl RetryPolicy {
    pub(super) fn new(route: &Route) -> Self {
        Self {
            max_retries: if route.retry_on.is_empty() { 0 } else { route.num_retries.max(1) },
            conditions: route.retry_on.clone(),
            status_codes: route.retry_status_codes.clone(),
        }
    }

    /// Returns `true` if one of the policy's conditions applies to `outcome`.
    pub fn covers(&self, outcome: Outcome<'_>) -> bool {
        self.conditions.iter().any(|condition| match (&**condition, outcome) {
            ("5xx", Outcome::Response(status, _)) => status.is_server_error(),
            ("gateway-error", Outcome::Response(status, _)) => matches!(status.as_u16(), 502..=504),
            ("retriable-4xx", Outcome::Response(status, _)) => status == StatusCode::CONFLICT,
            ("retriable-status-codes", Outcome::Response(status, _)) => {
                self.status_codes.contains(&status.as_u16().into())
            }
            ("envoy-ratelimited", Outcome::Response(_, headers)) => {
                headers.contains_key("x-envoy-ratelimited")
            }
            (condition, Outcome::Response(_, headers)) => {
                let status = headers.get("grpc-status").and_then(|status| status.to_str().ok());
                status.is_some_and(|status| GRPC_CONDITIONS.contains(&(condition, status)))
            }
            ("5xx" | "gateway-error" | "reset", _)
            | ("connect-failure", Outcome::ConnectFailure)
            | ("refused-stream", Outcome::RefusedStream) => true,
            _ => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_cover_envoy_outcomes() {
        let plain = HeaderMap::new();
        let mut unavailable = HeaderMap::new();
        unavailable.insert("grpc-status", 14.into());
        let status = |code| Outcome::Response(StatusCode::from_u16(code).unwrap(), &plain);
        let outcomes = [
            ("connect", Outcome::ConnectFailure),
            ("refused", Outcome::RefusedStream),
            ("reset", Outcome::Reset),
            ("409", status(409)),
            ("418", status(418)),
            ("500", status(500)),
            ("503", status(503)),
            ("grpc", Outcome::Response(StatusCode::OK, &unavailable)),
        ];
        for (condition, expected) in [
            ("5xx", "connect refused reset 500 503"),
            ("gateway-error", "connect refused reset 503"),
            ("reset", "connect refused reset"),
            ("connect-failure", "connect"),
            ("refused-stream", "refused"),
            ("retriable-4xx", "409"),
            ("retriable-status-codes", "418"),
            ("unavailable", "grpc"),
            ("internal", ""),
        ] {
            let retry_on = vec![condition.into()];
            let retry_status_codes = vec![418];
            let policy =
                RetryPolicy::new(&Route { retry_on, retry_status_codes, ..Route::default() });
            let covered = outcomes.iter().filter(|(_, outcome)| policy.covers(*outcome));
            let names: Vec<&str> = covered.map(|(name, _)| *name).collect();
            assert_eq!(
                (names.join(" ").as_str(), policy.max_retries),
                (expected, 1),
                "{condition}"
            );
        }
        assert_eq!(RetryPolicy::new(&Route { num_retries: 3, ..Route::default() }).max_retries, 0);
    }
}
