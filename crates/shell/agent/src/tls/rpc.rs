//! The TLS configuration for RPC, combined from the operator's files and from [`crate::identity`].

use std::sync::Arc;

use config::AgentConfig;
use parking_lot::Mutex;
use pki::{OperatorIdentity, RpcSettings, RpcTlsConfig, RpcTlsError};
use tls_files::TlsFiles;

/// The owner of the agent's [`rpc::Tls`]. Clones share state.
#[derive(Clone, Debug)]
pub(crate) struct RpcTls {
    handle: rpc::Tls,
    inputs: Arc<Mutex<Inputs>>,
}

#[derive(Clone, Debug)]
struct Inputs {
    /// The settings from the configuration; `connect_roots` comes from the cluster.
    settings: RpcSettings,
    certificate_source: CertificateSource,
    ca_source: CaSource,
}

/// The origin of the agent's certificate. It is fixed at startup.
#[derive(Clone, Debug)]
enum CertificateSource {
    /// The agent has its certificate at startup, from the same source as its CAs.
    Local,
    /// A client agent requests its certificate from the servers. `None` until they have responded.
    Requested(Option<OperatorIdentity>),
}

/// The origin of the CAs that verify other agents. It is fixed at startup.
#[derive(Clone, Copy, Debug)]
enum CaSource {
    /// The operator's files, which a reload reads again.
    Files,
    /// The cluster's agent CA. A reload keeps the CAs and the certificate that are in memory,
    /// because their copies on disk may not have the latest renewal yet.
    AgentCa,
}

impl Inputs {
    /// Builds the configuration, or returns `None` while a requested certificate is missing.
    fn build(&self) -> Result<Option<RpcTlsConfig>, RpcTlsError> {
        let mut settings = self.settings.clone();
        if let CertificateSource::Requested(identity) = &self.certificate_source {
            settings.identity.clone_from(identity);
        }
        let config = RpcTlsConfig::new(&settings)?;
        let is_waiting = matches!(self.certificate_source, CertificateSource::Requested(None));
        Ok((!is_waiting).then_some(config))
    }

    /// Applies the reloadable settings.
    fn load(&mut self, config: &AgentConfig, files: &TlsFiles) {
        let settings = &mut self.settings;
        let section = files.internal_rpc.clone();
        if matches!(self.ca_source, CaSource::Files) {
            settings.identity = section.identity;
            settings.authority = section.client_ca;
        }
        settings.tls13_only = section.tls13_only;
        settings.cipher_suites = section.cipher_suites;
        // A client agent accepts no RPC connections.
        settings.verify_incoming = config.tls.internal_rpc.verify_incoming && config.server;
        settings.dial_with_tls = config.tls.verify_outgoing
            || matches!(self.certificate_source, CertificateSource::Requested(_));
        settings.verify_server_hostname = config.tls.verify_server_hostname;
    }
}

/// Returns the name in the certificates of servers.
pub(crate) fn server_name(config: &AgentConfig) -> String {
    format!("server.{}.{}", config.node.datacenter, config.dns.domain.trim_end_matches('.'))
}

impl RpcTls {
    pub(crate) fn open(config: &AgentConfig, files: &TlsFiles) -> Result<Self, RpcTlsError> {
        let settings = RpcSettings {
            server_name: server_name(config),
            allow_auto_encrypt: config.tls.auto_encrypt.issues_certificates,
            // Start with the certificate and the CAs from the files. `agent_ca` and `auto_encrypt`
            // replace these values later.
            identity: files.internal_rpc.identity.clone(),
            authority: files.internal_rpc.client_ca.clone(),
            ..RpcSettings::default()
        };
        let ca_source = if config.agent_ca.is_some() { CaSource::AgentCa } else { CaSource::Files };
        let certificate_source = if config.tls.auto_encrypt.tls {
            CertificateSource::Requested(None)
        } else {
            CertificateSource::Local
        };
        let mut inputs = Inputs { settings, certificate_source, ca_source };
        inputs.load(config, files);
        let handle = inputs.build()?.map_or_else(rpc::Tls::awaiting_certificate, rpc::Tls::new);
        Ok(Self { handle, inputs: Arc::new(Mutex::new(inputs)) })
    }

    /// Returns the handle for the RPC client and the RPC listener.
    pub(crate) fn handle(&self) -> rpc::Tls {
        self.handle.clone()
    }

    /// Returns the operator's CAs and the agent's current certificate.
    pub(crate) fn credentials(&self) -> (Option<pki::ClientCaBundle>, Option<OperatorIdentity>) {
        let Inputs { settings, certificate_source, .. } = &*self.inputs.lock();
        let identity = match certificate_source {
            CertificateSource::Requested(Some(identity)) => Some(identity.clone()),
            _ => settings.identity.clone(),
        };
        (settings.authority.clone(), identity)
    }

    /// Checks that [`Self::reload`] would succeed.
    pub(crate) fn check(&self, config: &AgentConfig, files: &TlsFiles) -> Result<(), RpcTlsError> {
        let mut inputs = self.inputs.lock().clone();
        inputs.load(config, files);
        inputs.build().map(drop)
    }

    pub(crate) fn reload(&self, config: &AgentConfig, files: &TlsFiles) -> Result<(), RpcTlsError> {
        self.update(|inputs| inputs.load(config, files))
    }

    /// Trusts the PEM `roots` of the Connect CA for the certificates of client agents.
    pub(crate) fn set_connect_roots(&self, roots: Vec<String>) -> Result<(), RpcTlsError> {
        let awaits_roots = roots.is_empty();
        self.update(|inputs| inputs.settings.connect_roots = roots)?;
        self.handle.set_awaits_roots(awaits_roots);
        Ok(())
    }

    pub(crate) fn set_agent_ca_credentials(
        &self,
        authority: pki::ClientCaBundle,
        identity: Option<OperatorIdentity>,
    ) -> Result<(), RpcTlsError> {
        self.update(|inputs| {
            inputs.settings.authority = Some(authority);
            inputs.settings.identity = identity;
        })
    }

    pub(crate) fn set_requested_certificate(
        &self,
        identity: OperatorIdentity,
    ) -> Result<(), RpcTlsError> {
        self.update(|inputs| {
            inputs.certificate_source = CertificateSource::Requested(Some(identity))
        })
    }

    /// Returns a configuration that presents no certificate, so that a request for a new one also
    /// succeeds after the old one has expired.
    pub(crate) fn without_identity(&self) -> Result<rpc::Tls, RpcTlsError> {
        // The result only dials, and verifying callers would need a certificate.
        let settings = RpcSettings {
            identity: None,
            verify_incoming: false,
            ..self.inputs.lock().settings.clone()
        };
        RpcTlsConfig::new(&settings).map(rpc::Tls::new)
    }

    /// Applies `change`, unless the result is unusable.
    fn update(&self, change: impl FnOnce(&mut Inputs)) -> Result<(), RpcTlsError> {
        let mut current = self.inputs.lock();
        let mut next = current.clone();
        change(&mut next);
        if let Some(config) = next.build()? {
            self.handle.replace(config);
        }
        *current = next;
        Ok(())
    }
}
