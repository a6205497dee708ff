//! The replaceable TLS configuration that an agent's client and acceptor share.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use model::error_phrase::HANDSHAKE_FAILED;
use parking_lot::RwLock;
use pki::RpcTlsConfig;
use rustls::{AlertDescription, CertificateError, Error};
use tokio::sync::watch;

/// Time for which the calls on a retired connection may continue.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// A handle to the current TLS configuration. The default is plaintext.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    state: Arc<RwLock<State>>,
    rejected_by: watch::Sender<Option<SocketAddr>>,
    retirements: watch::Sender<()>,
    /// `true` if `auto_encrypt` supplies the certificate.
    is_automatic: bool,
    /// `true` on a server that lacks the Connect roots, and so cannot verify certificates from
    /// `auto_encrypt` yet.
    awaits_roots: Arc<AtomicBool>,
}

#[derive(Clone, Debug, Default)]
enum State {
    #[default]
    Disabled,
    AwaitingCertificate,
    Configured(Arc<RpcTlsConfig>),
}

impl Tls {
    pub fn disabled() -> Self {
        Self::default()
    }

    pub fn new(config: RpcTlsConfig) -> Self {
        Self {
            state: Arc::new(RwLock::new(State::Configured(Arc::new(config)))),
            ..Self::default()
        }
    }

    /// Creates a handle that permits no connection until [`Self::replace`] is called.
    pub fn awaiting_certificate() -> Self {
        Self {
            state: Arc::new(RwLock::new(State::AwaitingCertificate)),
            is_automatic: true,
            ..Self::default()
        }
    }

    /// Replaces the configuration for future connections. Established ones are unaffected.
    pub fn replace(&self, config: RpcTlsConfig) {
        *self.state.write() = State::Configured(Arc::new(config));
    }

    /// Drains and then closes the existing connections to and from servers, whose CA may no longer
    /// be trusted. Call it after [`Self::replace`].
    pub fn retire_connections(&self) {
        self.retirements.send_replace(());
    }

    /// Returns a future that resolves at the next [`Self::retire_connections`].
    ///
    /// Create the future before a connection's handshake. Otherwise the connection could be
    /// verified against the old CAs and still miss the retirement that follows their replacement.
    pub(crate) fn retired(&self) -> impl Future<Output = ()> + Send {
        let mut retirements = self.retirements.subscribe();
        async move { retirements.changed().await.unwrap_or_default() }
    }

    /// Subscribes to the address of each server that rejects this agent's certificate from now on.
    pub fn rejections(&self) -> watch::Receiver<Option<SocketAddr>> {
        self.rejected_by.subscribe()
    }

    /// States whether this server has yet to receive the roots of the Connect CA.
    pub fn set_awaits_roots(&self, awaits_roots: bool) {
        self.awaits_roots.store(awaits_roots, Ordering::Release);
    }

    /// Returns a predicate that is `true` for the handshake failures that need no warning.
    ///
    /// A joining server that lacks the Connect roots is expected to reject certificates from
    /// `auto_encrypt`. The rejected client agent needs no warning here either, because
    /// `auto_encrypt` itself reports a rejection by a member of the agent's cluster.
    ///
    /// A server must create the predicate before the handshake, because the handshake does not use
    /// roots that arrive later.
    pub(crate) fn expected_failures(&self) -> impl Fn(&io::Error) -> bool + Send {
        let awaits_roots = self.awaits_roots.load(Ordering::Acquire);
        move |error| match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(Error::AlertReceived(AlertDescription::UnknownCA)) => self.is_automatic,
            Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => awaits_roots,
            _ => false,
        }
    }

    /// Notifies the subscribers if `error` is a rejection of this agent's certificate.
    pub(crate) fn record_failure(&self, server: SocketAddr, error: &io::Error) {
        if let Some(Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            // This alert is sent if the server trusts a CA with the same name but another key.
            | AlertDescription::DecryptError,
        )) = error.get_ref().and_then(|inner| inner.downcast_ref())
        {
            self.rejected_by.send_replace(Some(server));
        }
    }

    pub(crate) fn current(&self) -> Result<Option<Arc<RpcTlsConfig>>, &'static str> {
        match &*self.state.read() {
            State::Disabled => Ok(None),
            State::AwaitingCertificate => {
                Err("auto_encrypt has not obtained a certificate yet; see this agent's log")
            }
            State::Configured(config) => Ok(Some(Arc::clone(config))),
        }
    }
}

/// Describes a failure of the connection setup, with the fix if TLS caused it.
pub(crate) fn describe_setup_error(error: &io::Error) -> String {
    let Some(cause) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
        return error.to_string();
    };
    let fix = match cause {
        Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            expected, ..
        }) => &format!(
            "if this agent's datacenter and domain are right, issue the server's certificate \
                 with `{}`",
            pki::issue_command(&expected.to_str(), true)
        ),
        Error::InvalidCertificate(
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. },
        ) => "renew the certificate or correct the system clock",
        Error::AlertReceived(AlertDescription::UnknownCA) => {
            "with auto_encrypt, the client agent requests a new certificate; otherwise check \
             ca_file and cert_file in tls.internal_rpc on both agents"
        }
        _ => "check ca_file and cert_file in tls.internal_rpc on both agents",
    };
    format!("{HANDSHAKE_FAILED}: {cause}; {fix}")
}

#[test]
fn unknown_issuer_is_expected_if_the_roots_arrive_during_the_handshake() {
    let error = io::Error::other(Error::InvalidCertificate(CertificateError::UnknownIssuer));
    let tls = Tls::default();
    tls.set_awaits_roots(true);
    let is_expected = tls.expected_failures();
    tls.set_awaits_roots(false);
    assert!(is_expected(&error));
    assert!(!tls.expected_failures()(&error));
}
