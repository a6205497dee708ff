//! The client of an HTTP connection: its authorization, and the headers that identify it.

use std::{net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderValue, header::USER_AGENT, request::Parts};
use mesh::{
    plan::{CallerHeader, ClientCertHeader, HOST_WAS_REMOVED},
    request::{
        Access, Authorizer, FORWARDED_CLIENT_CERT, ForwardedCert, forwarded_uri,
        replace_caller_header,
    },
    traffic::PROBE_USER_AGENT,
};
use model::mesh::traffic::Reason;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use rustls::pki_types::CertificateDer;

use crate::{
    chain::Chain, connection::ConnectionContext, flows::FlowStats, removals::Remote,
    stats::Counters,
};

#[derive(Debug)]
pub(super) struct Client {
    /// Empty without a client certificate.
    pub(super) uri: String,
    pub(super) ip: Option<IpAddr>,
    /// The client's certificate as an element of `x-forwarded-client-cert`.
    element: Option<HeaderValue>,
    remote: Option<Arc<Remote>>,
    counters: Arc<Counters>,
    /// Only the requests of this connection take the lock.
    cached: Mutex<Option<CachedAccess>>,
}

/// The access of the latest request's caller, which is valid for one version of the chain.
#[derive(Debug)]
struct CachedAccess {
    chain: Arc<Chain>,
    /// `None` if the chain does not identify its callers.
    access: Option<Access>,
    flow: Option<Arc<FlowStats>>,
    /// The value of `X-Consul-Caller`, if the chain sets it and the caller is unambiguous.
    name: Option<HeaderValue>,
    /// For a mesh gateway, the header values that `access` was derived from.
    forwarded: Option<Vec<Box<[u8]>>>,
}

impl Client {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        uri: Option<String>,
        ip: Option<IpAddr>,
        local_uri: Option<String>,
        remote: Option<Arc<Remote>>,
        counters: Arc<Counters>,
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
            HeaderValue::from_bytes(certificate.to_element().as_bytes()).ok()
        });
        Self { uri, ip, element, remote, counters, cached: Mutex::default() }
    }

    fn caller(
        &self,
        chain: &Arc<Chain>,
        headers: &HeaderMap,
    ) -> MappedMutexGuard<'_, CachedAccess> {
        MutexGuard::map(self.cached.lock(), |slot| {
            slot.take_if(|cached| !cached.applies_to(chain, headers));
            slot.get_or_insert_with(|| CachedAccess::new(chain, self, headers))
        })
    }

    /// Returns the flow of a request; `None` if it is not counted.
    pub(super) fn flow(&self, chain: &Arc<Chain>, headers: &HeaderMap) -> Option<Arc<FlowStats>> {
        if chain.flow.is_none() || headers.get(USER_AGENT).is_some_and(|it| it == PROBE_USER_AGENT)
        {
            return None;
        }
        self.caller(chain, headers).flow.clone()
    }

    /// Replaces `X-Consul-Caller`. `headers` must be those that [`Self::authorize`] gets.
    pub(super) fn identify(&self, chain: &Arc<Chain>, headers: &mut HeaderMap) {
        let name = self.caller(chain, headers).name.clone();
        replace_caller_header(headers, name);
    }

    /// Decides a normalized request. A denial is described for the log.
    pub(super) fn authorize(
        &self,
        chain: &Arc<Chain>,
        head: &Parts,
    ) -> Result<(), (Reason, String)> {
        if authorizer(chain).is_none() {
            return Ok(());
        }
        let cached = self.caller(chain, &head.headers);
        let Some(access) = cached.access.as_ref().filter(|access| !access.allows(head)) else {
            return Ok(());
        };
        let forwarded = cached.forwarded.as_ref().and_then(|_| forwarded_uri(&head.headers));
        // The message omits the path and the query, which may contain credentials.
        let caller = forwarded.unwrap_or(&self.uri);
        let reason = access.decide(head).reason;
        let kind = if access.lacks_jwt(head) { Reason::JwtRejected } else { Reason::Denied };
        Err((kind, format!("denied {} request from {caller:?}: {reason}", head.method)))
    }

    /// Fails if the client's host was removed while it kept this connection.
    pub(super) fn check_host(&self) -> Result<(), (Reason, String)> {
        if self.remote.as_ref().is_some_and(|remote| remote.is_removed()) {
            let uri = &self.uri;
            return Err((
                Reason::HostRemoved,
                format!("denied request from {uri:?}: {HOST_WAS_REMOVED}"),
            ));
        }
        Ok(())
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
    fn new(chain: &Arc<Chain>, Client { uri, counters, .. }: &Client, headers: &HeaderMap) -> Self {
        let is_gateway = authorizer(chain).is_some_and(|it| it.is_local_gateway(uri));
        let forwarded = is_gateway.then(|| forwarded_uri(headers)).flatten();
        let flow = chain.flow_of(uri, forwarded);
        let naming = chain.http.as_ref().filter(|rules| rules.caller_header == CallerHeader::Set);
        Self {
            name: naming
                .and_then(|it| it.authorizer.as_ref()?.caller_name(forwarded.unwrap_or(uri))),
            chain: Arc::clone(chain),
            access: authorizer(chain)
                .map(|it| if is_gateway { it.forwarded_access(headers) } else { it.access(uri) }),
            flow: flow.and_then(|flow| counters.flows.get(flow)),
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
