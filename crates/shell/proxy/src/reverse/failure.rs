//! The reasons for which a tunnel fails, each with its fix.

use std::{fmt::Display, io};

use connector::forward::ProxyError;
use connector::gateway_report::STALLED_FIX;
use model::{
    Str,
    tunnel::{TunnelError, TunnelFailure},
};
use pki::PeerCertRejection;
use rustls::{CertificateError, OtherError};

#[derive(Debug)]
pub(super) struct Failure {
    pub(super) cause: TunnelFailure,
    pub(super) detail: Str,
}

impl Failure {
    /// Shortens `problem`, which may quote the other end, so that the fix always fits.
    pub(super) fn new(cause: TunnelFailure, problem: impl Display, fix: &str) -> Self {
        let mut problem = problem.to_string();
        let space = TunnelError::MAX_DETAIL_BYTES.saturating_sub(fix.len() + 2);
        problem.truncate(problem.floor_char_boundary(space));
        Self { cause, detail: format!("{problem}; {fix}").into() }
    }

    pub(super) fn of_proxy(address: &str, error: &ProxyError) -> Self {
        let cause = match error {
            ProxyError::Unauthorized { .. } => TunnelFailure::ProxyUnauthorized,
            // tinyproxy sends 500 if it cannot connect.
            ProxyError::Refused { status: 500 | 502..=504 } => TunnelFailure::HubUnreachable,
            ProxyError::Refused { .. } => TunnelFailure::ProxyRefused,
            _ => TunnelFailure::ProxyUnreachable,
        };
        Self::new(cause, format_args!("proxy {address}: {error}"), error.remedy())
    }

    pub(super) fn hub_unreachable(problem: impl Display) -> Self {
        let fix = "check the hub's gateway and this host's firewall, or set HTTPS_PROXY";
        Self::new(TunnelFailure::HubUnreachable, problem, fix)
    }

    pub(super) fn stalled() -> Self {
        Self::new(TunnelFailure::HubUnreachable, "the TLS handshake timed out", STALLED_FIX)
    }

    pub(super) fn identity_rejected(problem: impl Display) -> Self {
        Self::new(
            TunnelFailure::IdentityRejected,
            format_args!("the other end is not the peer's mesh gateway: {problem}"),
            "check that the peering is active, and that nothing in between terminates TLS",
        )
    }

    pub(super) fn rejected_by_peer(problem: impl Display) -> Self {
        Self::new(
            TunnelFailure::RejectedByPeer,
            format_args!("the peer rejects this gateway's certificate: {problem}"),
            "check that the peering is active, so that the peer has this cluster's CA roots",
        )
    }

    pub(super) fn not_ready(problem: impl Display) -> Self {
        Self::new(TunnelFailure::NotReady, problem, "see the gateway's log")
    }

    pub(super) fn too_many() -> Self {
        let problem = "the peering has the maximum number of tunnels at one gateway";
        Self::new(TunnelFailure::TooManyTunnels, problem, "run fewer gateways")
    }

    pub(super) fn closed(problem: impl Display) -> Self {
        Self::new(
            TunnelFailure::Closed,
            format_args!("the tunnel was closed: {problem}"),
            "if this repeats, check the other gateway, and the timeouts of proxies in between",
        )
    }

    pub(super) const fn is_absent_gateway(&self) -> bool {
        matches!(self.cause, TunnelFailure::HubUnreachable | TunnelFailure::NotAccepted)
    }

    /// Classifies the failure of a site's TLS handshake.
    pub(super) fn of_handshake(error: &io::Error) -> Self {
        let problem = pki::describe_handshake_error(error);
        let intercepted = |problem: &str| {
            let problem = format_args!("something other than the hub answers TLS: {problem}");
            let fix = "exempt the hub's address from TLS inspection, and pass TCP through";
            Self::new(TunnelFailure::TlsIntercepted, problem, fix)
        };
        match tls_error(error) {
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner))))
                if inner.downcast_ref::<PeerCertRejection>()
                    == Some(&PeerCertRejection::NoIdentity) =>
            {
                intercepted(&problem)
            }
            Some(rustls::Error::InvalidCertificate(_)) => Self::identity_rejected(problem),
            Some(rustls::Error::InvalidMessage(_)) => intercepted(&problem),
            _ => Self::new(
                TunnelFailure::NotAccepted,
                format_args!("the TLS handshake was not completed: {problem}"),
                "the hub needs a built-in gateway and this peering, and filters on the way must \
                 permit server names that end in .consul",
            ),
        }
    }
}

pub(super) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}
