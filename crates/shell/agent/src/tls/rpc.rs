//! The TLS configuration for RPC, combined from the operator's files and from `auto_encrypt`.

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
    /// `auto_encrypt.tls` at startup.
    needs_auto_identity: bool,
    auto_identity: Option<OperatorIdentity>,
    /// Set if `agent_ca` owns the CAs and the certificate, whose files may be older.
    is_managed: bool,
}

impl Inputs {
    /// Builds the configuration, or returns `None` while `auto_encrypt` has no certificate.
    fn build(&self) -> Result<Option<RpcTlsConfig>, RpcTlsError> {
        let mut settings = self.settings.clone();
        if self.needs_auto_identity {
            settings.identity.clone_from(&self.auto_identity);
        }
        let config = RpcTlsConfig::new(&settings)?;
        Ok((!self.needs_auto_identity || self.auto_identity.is_some()).then_some(config))
    }

    /// Applies the reloadable settings.
    fn load(&mut self, config: &AgentConfig, files: &TlsFiles) {
        let settings = &mut self.settings;
        let section = files.internal_rpc.clone();
        if !self.is_managed {
            settings.identity = section.identity;
            settings.authority = section.client_ca;
        }
        settings.tls13_only = section.tls13_only;
        settings.cipher_suites = section.cipher_suites;
        // A client agent accepts no RPC connections.
        settings.verify_incoming = config.tls.internal_rpc.verify_incoming && config.server;
        settings.dial_with_tls = config.tls.verify_outgoing || self.needs_auto_identity;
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
            ..RpcSettings::default()
        };
        let needs_auto_identity = config.tls.auto_encrypt.tls;
        let mut inputs =
            Inputs { settings, needs_auto_identity, auto_identity: None, is_managed: false };
        inputs.load(config, files);
        inputs.is_managed = config.agent_ca.is_some();
        let handle = inputs.build()?.map_or_else(rpc::Tls::awaiting_certificate, rpc::Tls::new);
        Ok(Self { handle, inputs: Arc::new(Mutex::new(inputs)) })
    }

    /// Returns the handle for the RPC client and the RPC listener.
    pub(crate) fn handle(&self) -> rpc::Tls {
        self.handle.clone()
    }

    /// Returns the operator's CAs and the agent's current certificate.
    pub(crate) fn credentials(&self) -> (Option<pki::ClientCaBundle>, Option<OperatorIdentity>) {
        let Inputs { settings, auto_identity, .. } = &*self.inputs.lock();
        (settings.authority.clone(), auto_identity.clone().or_else(|| settings.identity.clone()))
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

    pub(crate) fn set_managed(
        &self,
        authority: pki::ClientCaBundle,
        identity: Option<OperatorIdentity>,
    ) -> Result<(), RpcTlsError> {
        self.update(|inputs| {
            inputs.settings.authority = Some(authority);
            inputs.settings.identity = identity;
        })
    }

    pub(crate) fn set_auto_identity(&self, identity: OperatorIdentity) -> Result<(), RpcTlsError> {
        self.update(|inputs| inputs.auto_identity = Some(identity))
    }

    /// Returns a configuration that presents no certificate, so that a request for a new one also
    /// succeeds after the old one has expired.
    pub(crate) fn without_identity(&self) -> Result<rpc::Tls, RpcTlsError> {
        let settings = RpcSettings { identity: None, ..self.inputs.lock().settings.clone() };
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
