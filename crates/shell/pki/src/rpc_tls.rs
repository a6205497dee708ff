//! TLS for RPC between agents (`tls.internal_rpc`), and the role that a certificate grants.
//!
//! Only the operator's CAs can certify a server. The Connect CA certifies client agents
//! (`auto_encrypt`), which choose their own DNS names, so its certificates never identify a server.

use std::{fmt, sync::Arc};

use rustls::{
    ClientConfig, Error, ServerConfig, SupportedProtocolVersion,
    client::{
        Resumption,
        danger::{ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{NoServerSessionStorage, ParsedCertificate, danger::ClientCertVerifier},
    version,
};
use x509_parser::extensions::GeneralName;

use crate::{
    agent_leaf::AgentId,
    ca_flag, cert_info,
    check::{self, CaError},
    client_verifier::CaFileClientVerifier,
    handshake_signature::verify_handshake_signatures,
    listener::provider_with_suites,
    name_constraints,
    operator::{ClientCaBundle, OperatorIdentity},
    pinned::PinVerifier,
    server_verifier::check_validity,
};

/// The inputs of [`RpcTlsConfig`].
#[derive(Clone, Debug, Default)]
pub struct RpcSettings {
    /// The certificate to present, as a server and as a client.
    pub identity: Option<OperatorIdentity>,
    /// The operator's CAs.
    pub authority: Option<ClientCaBundle>,
    pub verify_incoming: bool,
    /// Enables TLS on outgoing connections.
    pub dial_with_tls: bool,
    pub verify_server_hostname: bool,
    /// The name in server certificates: `server.<datacenter>.<domain>`.
    pub server_name: String,
    pub tls13_only: bool,
    /// IANA names of the TLS 1.2 cipher suites to enable. An empty list enables all of them.
    pub cipher_suites: Vec<&'static str>,
    /// Admits connections without a certificate, so that client agents can request one.
    pub allow_auto_encrypt: bool,
    /// PEM roots of the Connect CA, trusted for the certificates of client agents.
    pub connect_roots: Vec<String>,
}

/// The most that the other end of an incoming connection may act as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RpcRole {
    /// No agent certificate was presented, although one is required.
    Anonymous,
    Client,
    /// The settings cannot tell a server from a client agent, so the agent's claim is accepted.
    Unverified,
    /// A certificate from the operator's CA, with the server name.
    Server,
}

#[derive(Debug, thiserror::Error)]
pub enum RpcTlsError {
    #[error("verify_incoming requires a CA and a certificate: set ca_file, cert_file and key_file")]
    Incomplete,
    #[error("TLS for outgoing RPC requires a CA: set ca_file")]
    NoCa,
    #[error("{0:?} is not a valid TLS server name: check datacenter and domain")]
    ServerName(String),
    #[error(transparent)]
    ConnectRoots(#[from] CaError),
    #[error("cannot set up TLS for RPC: {0}")]
    Rustls(#[from] Error),
}

/// The TLS configurations of both ends of RPC connections.
pub struct RpcTlsConfig {
    server: Option<Arc<ServerConfig>>,
    client: Option<Arc<ClientConfig>>,
    server_name: ServerName<'static>,
    /// Verifier for the operator's CAs alone, present if `verify_incoming` is set.
    operator_verifier: Option<Arc<dyn ClientCertVerifier>>,
    verify_server_hostname: bool,
    allow_auto_encrypt: bool,
}

impl RpcTlsConfig {
    /// # Errors
    /// Fails if the settings are incomplete, or a CA or the cipher suites are unusable.
    pub fn new(settings: &RpcSettings) -> Result<Self, RpcTlsError> {
        let provider = Arc::new(provider_with_suites(&settings.cipher_suites));
        let operator_verifier = match (&settings.authority, &settings.identity) {
            _ if !settings.verify_incoming => None,
            (Some(authority), Some(_)) => Some(client_verifier(authority, false)?),
            _ => return Err(RpcTlsError::Incomplete),
        };
        let server_name = match ServerName::try_from(settings.server_name.clone()) {
            Ok(name) => name,
            Err(_) if settings.verify_server_hostname => {
                return Err(RpcTlsError::ServerName(settings.server_name.clone()));
            }
            // The name is not checked, and an IP address suppresses SNI.
            Err(_) => std::net::IpAddr::from([0, 0, 0, 0]).into(),
        };
        Ok(Self {
            server: server_config(settings, &provider)?,
            client: settings
                .dial_with_tls
                .then(|| client_config(settings, provider))
                .transpose()?,
            server_name,
            operator_verifier,
            verify_server_hostname: settings.verify_server_hostname,
            allow_auto_encrypt: settings.allow_auto_encrypt,
        })
    }

    /// Creates the configuration of a joining host, which only dials and has no certificate.
    ///
    /// # Errors
    /// Fails if `server_name` is not a DNS name.
    pub fn pinned(verifier: &Arc<PinVerifier>, server_name: &str) -> Result<Self, RpcTlsError> {
        let mut client = ClientConfig::builder_with_provider(Arc::new(crate::tls::provider()))
            .with_protocol_versions(&[&version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::<PinVerifier>::clone(verifier))
            .with_no_client_auth();
        client.resumption = Resumption::disabled();
        Ok(Self {
            server: None,
            client: Some(Arc::new(client)),
            server_name: ServerName::try_from(server_name.to_owned())
                .map_err(|_| RpcTlsError::ServerName(server_name.to_owned()))?,
            operator_verifier: None,
            verify_server_hostname: true,
            allow_auto_encrypt: false,
        })
    }

    /// Returns the configuration for incoming connections, or `None` without a certificate.
    pub fn server(&self) -> Option<Arc<ServerConfig>> {
        self.server.clone()
    }

    /// Returns the configuration and server name for outgoing connections, or `None` for plaintext.
    pub fn client(&self) -> Option<(Arc<ClientConfig>, ServerName<'static>)> {
        Some((self.client.clone()?, self.server_name.clone()))
    }

    /// Returns `true` if `chain`, from a completed handshake with [`Self::client`], is a server's.
    pub fn names_server(&self, chain: &[CertificateDer<'_>]) -> bool {
        let leaf = chain.first().and_then(|leaf| ParsedCertificate::try_from(leaf).ok());
        leaf.is_some_and(|leaf| verify_server_name(&leaf, &self.server_name).is_ok())
    }

    /// Returns the command that issues a certificate for a server of this datacenter.
    pub fn issue_command(&self) -> String {
        crate::operator_check::issue_command(&self.server_name.to_str(), true)
    }

    pub fn allows_auto_encrypt(&self) -> bool {
        self.allow_auto_encrypt
    }

    /// Returns the role of a connection that presented `chain` in a completed handshake with
    /// [`Self::server`]. The chain is empty for a plaintext connection.
    pub fn role(&self, chain: &[CertificateDer<'_>]) -> RpcRole {
        let Some(verifier) = &self.operator_verifier else { return RpcRole::Unverified };
        let Some((leaf, intermediates)) = chain.split_first() else { return RpcRole::Anonymous };
        if verifier.verify_client_cert(leaf, intermediates, UnixTime::now()).is_err() {
            // The Connect CA also certifies services, which are not agents.
            return if has_agent_uri(leaf) { RpcRole::Client } else { RpcRole::Anonymous };
        }
        let leaf = ParsedCertificate::try_from(leaf);
        match leaf.and_then(|leaf| verify_server_name(&leaf, &self.server_name)) {
            Ok(()) => RpcRole::Server,
            Err(_) if self.verify_server_hostname => RpcRole::Client,
            Err(_) => RpcRole::Unverified,
        }
    }
}

fn has_agent_uri(leaf: &CertificateDer<'_>) -> bool {
    let Ok(leaf) = cert_info::parse(leaf) else { return false };
    let Ok(Some(names)) = leaf.subject_alternative_name() else { return false };
    let is_agent =
        |name: &_| matches!(name, GeneralName::URI(uri) if AgentId::parse(uri).is_some());
    names.value.general_names.iter().any(is_agent)
}

fn versions(settings: &RpcSettings) -> &'static [&'static SupportedProtocolVersion] {
    static ALL: [&SupportedProtocolVersion; 2] = [&version::TLS13, &version::TLS12];
    if settings.tls13_only { &ALL[..1] } else { &ALL }
}

fn client_verifier(
    authority: &ClientCaBundle,
    is_optional: bool,
) -> Result<Arc<dyn ClientCertVerifier>, RpcTlsError> {
    let verifier = CaFileClientVerifier::new(authority, is_optional);
    Ok(Arc::new(verifier.map_err(|_| RpcTlsError::Incomplete)?))
}

fn server_config(
    settings: &RpcSettings,
    provider: &Arc<CryptoProvider>,
) -> Result<Option<Arc<ServerConfig>>, RpcTlsError> {
    let Some(identity) = &settings.identity else { return Ok(None) };
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(versions(settings))?;
    let builder = match settings.authority.as_ref().filter(|_| settings.verify_incoming) {
        None => builder.with_no_client_auth(),
        Some(authority) => {
            let mut trusted = authority.clone();
            let mut connect_roots = check::build_root_store(&settings.connect_roots)?;
            name_constraints::strip_uri_constraints(&mut connect_roots);
            trusted.roots.roots.extend(connect_roots.roots);
            // Connections without a certificate are rejected after the handshake, with a reason.
            builder.with_client_cert_verifier(client_verifier(&trusted, true)?)
        }
    };
    let mut config = builder.with_cert_resolver(identity.resolver());
    // Without resumption, every certificate is verified against the current CAs.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Some(Arc::new(config)))
}

fn client_config(
    settings: &RpcSettings,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<ClientConfig>, RpcTlsError> {
    let algorithms = provider.signature_verification_algorithms;
    let builder =
        ClientConfig::builder_with_provider(provider).with_protocol_versions(versions(settings))?;
    let builder =
        builder.dangerous().with_custom_certificate_verifier(Arc::new(RpcServerVerifier {
            authority: settings.authority.clone().ok_or(RpcTlsError::NoCa)?,
            verify_name: settings.verify_server_hostname,
            algorithms,
        }));
    let mut config = match &settings.identity {
        Some(identity) => builder.with_client_cert_resolver(identity.resolver()),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

#[derive(Debug)]
struct RpcServerVerifier {
    authority: ClientCaBundle,
    verify_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for RpcServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let der = ca_flag::without_ca_flag(end_entity);
        let leaf = ParsedCertificate::try_from(&der)?;
        if self.authority.certificates.iter().any(|pinned| **pinned == **end_entity) {
            check_validity(end_entity, now)?;
        } else {
            let roots = &self.authority.roots;
            let algorithms = ca_flag::algorithms();
            verify_server_cert_signed_by_trust_anchor(
                &leaf,
                roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        if self.verify_name {
            verify_server_name(&leaf, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_handshake_signatures!(algorithms: algorithms);
}

impl fmt::Debug for RpcTlsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RpcTlsConfig").finish_non_exhaustive()
    }
}
