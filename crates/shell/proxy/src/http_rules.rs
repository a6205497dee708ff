//! The compiled HTTP configuration of a filter chain.

use mesh::{
    Trust,
    plan::{CallerHeader, ClientCertHeader, DownstreamTls, FilterChain, Forwarding},
    request::{Authorizer, Normalizer, Router, opaque_cluster},
};
use model::Str;

use crate::jwt::JwtVerifier;

#[derive(Debug)]
pub(crate) struct HttpRules {
    pub(crate) normalizer: Option<Normalizer>,
    pub(crate) jwt: Option<JwtVerifier>,
    /// `None` if the chain does not identify its callers.
    pub(crate) authorizer: Option<Authorizer>,
    pub(crate) router: Router,
    pub(crate) client_cert_header: ClientCertHeader,
    pub(crate) caller_header: CallerHeader,
    pub(crate) is_tls: bool,
    /// The destination of connections that do not carry HTTP; `None` if they are rejected.
    pub(crate) opaque_cluster: Option<Str>,
}

impl HttpRules {
    /// Returns `None` unless the chain forwards HTTP.
    pub(crate) fn new(
        config: &FilterChain,
        trust: &Trust,
        previous: Option<&Self>,
    ) -> Option<Self> {
        let Forwarding::Http(http) = &config.forwarding else { return None };
        let identifies_callers = config.authorization.is_some()
            || matches!(config.tls, Some(DownstreamTls::Mutual { .. }));
        Some(Self {
            normalizer: http.normalization.as_ref().map(Normalizer::new),
            jwt: config.authorization.as_ref().and_then(|it| {
                JwtVerifier::new(&it.jwt_providers, previous.and_then(|old| old.jwt.as_ref()))
            }),
            authorizer: identifies_callers
                .then(|| Authorizer::new(config.authorization.clone(), trust.clone())),
            router: Router::new(http),
            client_cert_header: http.client_cert_header,
            caller_header: http.caller_header,
            is_tls: config.tls.is_some(),
            opaque_cluster: opaque_cluster(config).cloned(),
        })
    }
}
