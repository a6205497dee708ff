//! Other protocols on the connections of a service that is declared as HTTP.
//!
//! `proxy-defaults` often declares HTTP for every service, databases included. The built-in proxy
//! therefore relays such a connection unchanged, unless a rule needs to see its requests.

use model::{
    Str,
    config_entry::{HeaderModifiers, HttpRouteMatch, RequestNormalization},
};

use crate::plan::{ClientCertHeader, FilterChain, Forwarding};

/// Returns the cluster to which an HTTP chain may relay other protocols, or `None` if its settings
/// need requests. The caller's intention must also allow the connection as a whole.
///
/// Timeouts, retries and hash policies do not restrict access, so they do not prevent relaying.
pub fn opaque_cluster(chain: &FilterChain) -> Option<&Str> {
    let Forwarding::Http(http) = &chain.forwarding else { return None };
    let [host] = &*http.virtual_hosts else { return None };
    let [route] = &*host.routes else { return None };
    let [only] = &*route.clusters else { return None };
    // A mesh gateway must never relay: the next proxy trusts its `x-forwarded-client-cert`.
    let may_pass_header = match http.client_cert_header {
        ClientCertHeader::Sanitize => chain.tls.is_none(),
        // Do not relay if the chain verifies JWTs. Relayed bytes are not inspected, so a caller
        // could forge the header that gives the application a JWT's payload.
        ClientCertHeader::AppendForward => {
            chain.authorization.as_ref().is_some_and(|it| it.jwt_providers.is_empty())
        }
        ClientCertHeader::SanitizeSet => false,
    };

    // The only route must match every request, and forward it unchanged.
    let any_path = HttpRouteMatch { path_prefix: "/".into(), ..HttpRouteMatch::default() };
    let modifiers = [
        [&host.request_headers, &host.response_headers],
        [&route.request_headers, &route.response_headers],
        [&only.request_headers, &only.response_headers],
    ];
    let is_plain = may_pass_header
        && http.caller_header.is_ignored()
        && http.normalization.as_ref().is_none_or(|it| *it == RequestNormalization::default())
        && host.domains.iter().any(|domain| &**domain == "*")
        && [HttpRouteMatch::default(), any_path].contains(&route.matching)
        && route.prefix_rewrite.is_empty()
        && modifiers.as_flattened().iter().all(|it| **it == HeaderModifiers::default());
    is_plain.then_some(&only.cluster)
}
