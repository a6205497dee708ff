//! The client of an HTTP connection: its authorization, and its `x-forwarded-client-cert` element.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderValue, request::Parts};
use mesh::{
    plan::ClientCertHeader,
    request::{Access, Authorizer, FORWARDED_CLIENT_CERT, ForwardedCert, forwarded_uri},
};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;

use crate::{chain::Chain, connection::ConnectionContext};

#[derive(Debug)]
pub(super) struct Client {
    /// Empty without a client certificate.
    pub(super) uri: String,
    pub(super) ip: Option<IpAddr>,
    /// The client's certificate as an element of `x-forwarded-client-cert`.
    element: Option<HeaderValue>,
    /// Only the requests of this connection take the lock.
    cached: Mutex<Option<CachedAccess>>,
}

/// The access of the latest request's caller, which is valid for one version of the chain.
#[derive(Debug)]
struct CachedAccess {
    chain: Arc<Chain>,
    access: Access,
    /// For a mesh gateway, the header values that `access` was derived from.
    forwarded: Option<Vec<Box<[u8]>>>,
}

impl Client {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        uri: Option<String>,
        ip: Option<IpAddr>,
        local_uri: Option<String>,
    ) -> Self {
        let uri = uri.unwrap_or_default();
        let element = pki::describe_client_chain(&certificates).and_then(|chain| {
            let certificate = ForwardedCert {
                by: local_uri.as_deref().unwrap_or_default(),
                hash: &chain.sha256,
                cert_pem: &chain.leaf_pem,
                chain_pem: &chain.chain_pem,
                subject: &chain.subject,
                uri: &uri,
                dns_names: &chain.dns_names,
            };
            HeaderValue::from_str(&certificate.to_element()).ok()
        });
        Self { uri, ip, element, cached: Mutex::default() }
    }

    /// Decides a normalized request. A denial is described for the log.
    pub(super) fn authorize(&self, chain: &Arc<Chain>, head: &Parts) -> Result<(), String> {
        let Some(authorizer) = authorizer(chain) else { return Ok(()) };
        let mut slot = self.cached.lock();
        let cached = match &mut *slot {
            Some(cached) if cached.applies_to(chain, &head.headers) => cached,
            slot => slot.insert(CachedAccess::new(chain, authorizer, &self.uri, &head.headers)),
        };
        if cached.access.allows(head) {
            return Ok(());
        }
        let forwarded = cached.forwarded.as_ref().and_then(|_| forwarded_uri(&head.headers));
        // The message omits the path and the query, which may contain credentials.
        let caller = forwarded.unwrap_or(&self.uri);
        let reason = cached.access.decide(head).reason;
        Err(format!("denied {} request from {caller:?}: {reason}", head.method))
    }

    /// Returns `true` if the client is a service that may send no request.
    pub(super) fn is_denied_entirely(&self, chain: &Chain) -> bool {
        authorizer(chain).is_some_and(|it| it.connection_denial(&self.uri).is_some())
    }

    pub(super) fn report_revocation(&self, chain: &Chain, connections: &ConnectionContext) {
        chain.stats.revoked.increment();
        let uri = &self.uri;
        connections
            .denials
            .warn(format_args!("closed connection from {uri:?}: no longer authorized"));
    }

    /// Rewrites `x-forwarded-client-cert`. Without a client certificate, the header is removed.
    pub(super) fn forward_certificate(&self, mode: ClientCertHeader, headers: &mut HeaderMap) {
        let value = self.element.as_ref().and_then(|element| match mode {
            ClientCertHeader::Sanitize => None,
            ClientCertHeader::AppendForward if headers.contains_key(FORWARDED_CLIENT_CERT) => {
                let all = headers.get_all(FORWARDED_CLIENT_CERT).into_iter().chain([element]);
                let elements: Vec<&[u8]> = all.map(HeaderValue::as_bytes).collect();
                HeaderValue::try_from(elements.join(&b',')).ok()
            }
            ClientCertHeader::AppendForward | ClientCertHeader::SanitizeSet => {
                Some(element.clone())
            }
        });
        match value {
            Some(value) => headers.insert(FORWARDED_CLIENT_CERT, value),
            None => headers.remove(FORWARDED_CLIENT_CERT),
        };
    }
}

fn authorizer(chain: &Chain) -> Option<&Authorizer> {
    chain.http.as_ref()?.authorizer.as_ref()
}

fn forwarded_values(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    headers.get_all(FORWARDED_CLIENT_CERT).into_iter().map(HeaderValue::as_bytes)
}

impl CachedAccess {
    fn new(chain: &Arc<Chain>, authorizer: &Authorizer, uri: &str, headers: &HeaderMap) -> Self {
        let is_gateway = authorizer.is_local_gateway(uri);
        Self {
            chain: Arc::clone(chain),
            access: if is_gateway {
                authorizer.forwarded_access(headers)
            } else {
                authorizer.access(uri)
            },
            forwarded: is_gateway.then(|| forwarded_values(headers).map(Box::from).collect()),
        }
    }

    fn applies_to(&self, chain: &Arc<Chain>, headers: &HeaderMap) -> bool {
        let is_same = |values: &Vec<Box<[u8]>>| {
            values.iter().map(|value| &**value).eq(forwarded_values(headers))
        };
        Arc::ptr_eq(&self.chain, chain) && self.forwarded.as_ref().is_none_or(is_same)
    }
}
