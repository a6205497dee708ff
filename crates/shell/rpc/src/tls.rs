//! The replaceable TLS configuration that an agent's client and acceptor share.

use std::{io, sync::Arc};

use parking_lot::RwLock;
use pki::RpcTlsConfig;
use rustls::{CertificateError, Error};

/// A handle to the current TLS configuration. The default is plaintext.
#[derive(Clone, Debug, Default)]
pub struct Tls(Arc<RwLock<State>>);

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
        Self(Arc::new(RwLock::new(State::Configured(Arc::new(config)))))
    }

    /// Creates a handle that permits no connection until [`Self::replace`] is called.
    pub fn awaiting_certificate() -> Self {
        Self(Arc::new(RwLock::new(State::AwaitingCertificate)))
    }

    /// Replaces the configuration for future connections. Established ones are unaffected.
    pub fn replace(&self, config: RpcTlsConfig) {
        *self.0.write() = State::Configured(Arc::new(config));
    }

    pub(crate) fn current(&self) -> Result<Option<Arc<RpcTlsConfig>>, &'static str> {
        match &*self.0.read() {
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
        Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => "issue the server's certificate with `consul tls cert create -server`",
        Error::InvalidCertificate(
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. },
        ) => "renew the certificate or correct the system clock",
        _ => "check ca_file and cert_file in tls.internal_rpc on both agents",
    };
    format!("TLS handshake failed: {cause}; {fix}")
}
