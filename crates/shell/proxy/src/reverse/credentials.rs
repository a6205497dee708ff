//! The mutual TLS of a tunnel, which admits one SPIFFE ID under the roots of one peering.

use std::{slice, sync::Arc};

use mesh::{
    builtin,
    plan::{Plan, TunnelPeer, Tunnels},
};
use model::{PeerName, peering::TrustBundle};
use pki::{ServiceIdentity, TlsOptions};
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::failure::Failure;
use crate::tls::{Leaves, NO_LEAF};

/// The application protocol (ALPN) of a forward tunnel. Other tunnels negotiate none.
pub(super) const FORWARD_PROTOCOL: &[u8] = b"consul-forward-tunnel";

/// The inputs of a handshake. Its configuration is not cached, because a hub may have thousands.
#[derive(Debug)]
pub(crate) struct Credentials {
    pub(super) peer: TunnelPeer,
    pub(super) leaf: Option<ServiceIdentity>,
    roots: Option<Arc<TrustBundle>>,
    options: TlsOptions,
}

impl Credentials {
    pub(crate) fn new(plan: &Plan, peer: &TunnelPeer, leaves: &Leaves, is_site: bool) -> Arc<Self> {
        let parameters = if is_site { &plan.tls.outgoing } else { &plan.tls.incoming };
        let parameters = builtin::tls_parameters(parameters.as_ref());
        Arc::new(Self {
            peer: peer.clone(),
            leaf: leaves.get(Tunnels::identity()).cloned(),
            roots: plan.trust.upstream_bundle(&peer.name).cloned(),
            options: TlsOptions { parameters, ..TlsOptions::default() },
        })
    }

    pub(super) fn acceptor(&self) -> Result<TlsAcceptor, Failure> {
        let ids = slice::from_ref(&self.peer.spiffe_id);
        let config = self.own_leaf()?.server_config_for(self.roots()?, ids, &self.options(true));
        config.map(TlsAcceptor::from).map_err(Failure::not_ready)
    }

    pub(super) fn connector(&self, is_forward: bool) -> Result<TlsConnector, Failure> {
        let ids = slice::from_ref(&self.peer.spiffe_id);
        let config =
            self.own_leaf()?.client_config_with(self.roots()?, ids, &self.options(is_forward));
        config.map(TlsConnector::from).map_err(Failure::not_ready)
    }

    /// Returns `true` if both accept the same certificates.
    pub(super) fn accepts_same(&self, other: &Self) -> bool {
        self.peer == other.peer && self.roots == other.roots
    }

    pub(super) fn verify(&self, chain: &[CertificateDer<'_>], at: UnixTime) -> Result<(), Failure> {
        let ids = slice::from_ref(&self.peer.spiffe_id);
        pki::verify_chain(chain, self.roots()?, ids, at).map_err(|_| {
            Failure::identity_rejected("the peering's current roots and ID exclude its certificate")
        })
    }

    /// Returns the clusters whose removed hosts apply to the other end.
    pub(super) fn issuers(&self) -> Vec<PeerName> {
        let roots = self.roots.iter().map(|roots| roots.peer_name.clone());
        roots.chain([self.peer.name.clone()]).collect()
    }

    fn options(&self, may_be_forward: bool) -> TlsOptions {
        let alpn: &[&[u8]] = if may_be_forward { &[FORWARD_PROTOCOL] } else { &[] };
        TlsOptions { alpn, ..self.options.clone() }
    }

    fn own_leaf(&self) -> Result<&ServiceIdentity, Failure> {
        self.leaf.as_ref().ok_or_else(|| Failure::not_ready(NO_LEAF))
    }

    fn roots(&self) -> Result<&TrustBundle, Failure> {
        let missing = || Failure::identity_rejected("the peering has no CA roots of its own");
        self.roots.as_deref().ok_or_else(missing)
    }
}
