//! The files of `agent_ca`: every agent follows the cluster's CAs, and a server also issues its own
//! certificate.
//!
//! A server reads only its local store, so it renews without a leader, and also after it was off
//! past the expiry. New credentials take effect even if they cannot be saved, but a rotation ends
//! only after every server has saved them.

use std::{
    io::ErrorKind,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use config::{AgentCaConfig, AgentConfig};
use failures::Failure;
use model::{
    Caller, Secret, Timestamp,
    agent_ca::{AgentCa, BOOTSTRAP_TOKEN_FILE, CA_FILE, CA_KEY_FILE, SERVER_FILE, TrustedCas},
    join::HostId,
};
use pki::{ClientCaBundle, OperatorChain, agent_ca};
use server::{AgentCaLink, ClusterClient, ReadOptions, Server};
use state::query::TrustedCasGet;
use tokio::time::{sleep, timeout};

use crate::{
    AgentTokens, StartError,
    storage::small_file,
    system::wall_clock::now,
    tls::rpc::{RpcTls, server_name},
};

/// Maximum sleep between two checks of the certificate. It is short, because the wall clock may
/// jump and a failed write must be retried.
const MAX_WAIT: Duration = Duration::from_secs(10);
const CLIENT_WAIT: Duration = Duration::from_secs(300);
const CLIENT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Returns the `agent_ca` state that a server shares with its agent, including the CA key and the
/// bootstrap token that `consul cluster init` has left in files.
pub(crate) fn link(config: &AgentConfig) -> Result<Option<Arc<AgentCaLink>>, StartError> {
    let Some(settings) = config.agent_ca.as_ref().filter(|_| config.server) else {
        return Ok(None);
    };
    let AgentCaConfig { directory, cert_ttl, ca_ttl, manages_keyring, .. } = settings.clone();
    let link = AgentCaLink { cert_ttl, ca_ttl, manages_keyring, ..AgentCaLink::default() };
    let token = small_file::read(&directory.join(BOOTSTRAP_TOKEN_FILE))?.trim().to_owned();
    *link.bootstrap_token.lock() = (!token.is_empty()).then(|| Secret::new(token));
    let path = directory.join(CA_KEY_FILE);
    let key = Secret::new(small_file::read(&path)?);
    if !key.expose().is_empty() {
        let trusted = TrustedCas::from_file(&small_file::read(&directory.join(CA_FILE))?);
        let first = agent_ca::import(&server_name(config), &trusted.pem, key).map_err(|_| {
            let path = path.display();
            StartError::Tls(format!("{path} is not the key of {CA_FILE}; replace or delete it"))
        })?;
        *link.first.lock() = Some(first);
    }
    Ok(Some(Arc::new(link)))
}

/// The credentials that are in use.
pub(crate) struct ManagedFiles {
    directory: PathBuf,
    tls: RpcTls,
    trusted: TrustedCas,
    /// The contents of a server's file. `None` on a client agent.
    identity: Option<Secret<String>>,
    is_saved: bool,
    /// The last error, which is logged only once.
    failure: Option<String>,
}

impl ManagedFiles {
    pub(crate) fn read(config: &AgentConfig, tls: &RpcTls) -> Result<Option<Self>, StartError> {
        let Some(AgentCaConfig { directory, .. }) = &config.agent_ca else { return Ok(None) };
        let read = |name| small_file::read(&directory.join(name));
        Ok(Some(Self {
            trusted: TrustedCas::from_file(&read(CA_FILE)?),
            identity: config.server.then(|| read(SERVER_FILE)).transpose()?.map(Secret::new),
            directory: directory.clone(),
            tls: tls.clone(),
            is_saved: true,
            failure: None,
        }))
    }

    /// Keeps the credentials current. Never returns.
    pub(crate) async fn run(
        self,
        server: Option<&Server>,
        cluster: &ClusterClient,
        tokens: &AgentTokens,
    ) {
        match server.and_then(|it| Some((it, it.options().links.agent_ca.as_deref()?))) {
            Some((server, link)) => self.follow_store(server, link, tokens).await,
            None => self.follow_servers(cluster).await,
        }
    }

    /// Brings a server's credentials up to date with its store.
    pub(crate) async fn refresh(&mut self, server: &Server, tokens: &AgentTokens) {
        let Some(link) = &server.options().links.agent_ca else { return };
        let stored = state::query::agent_ca(&server.store()).cloned();
        let caller = tokens.agent_caller();
        let token = caller.token().and_then(|it| server.store().acl_token(it.expose(), now()));
        let options = server.options();
        let recorded = state::join::host(&server.store(), &options.partition, &options.node_name)
            .and_then(|host| host.id);
        let host = token.and_then(|token| token.host).filter(|id| Some(*id) == recorded);
        let result = self.renew(stored, host, link).await;
        self.report(result);
    }

    async fn follow_store(mut self, server: &Server, link: &AgentCaLink, tokens: &AgentTokens) {
        let wait = MAX_WAIT.min(link.cert_ttl / 16);
        loop {
            let watch = server.cached_result(&TrustedCasGet);
            self.refresh(server, tokens).await;
            match watch {
                Ok(watch) => timeout(wait, watch.changed()).await.unwrap_or_default(),
                Err(_) => sleep(wait).await,
            }
        }
    }

    async fn follow_servers(mut self, cluster: &ClusterClient) {
        let mut min_index = 0;
        loop {
            let wait = if self.is_saved { CLIENT_WAIT } else { MAX_WAIT };
            let options = ReadOptions { min_index, wait, ..ReadOptions::STALE };
            // Retry without logging, because other components report that no server responds.
            let Ok(read) = cluster.query(&Caller::ANONYMOUS, &TrustedCasGet, options).await else {
                min_index = 0;
                sleep(CLIENT_RETRY_DELAY).await;
                continue;
            };
            min_index = read.index.max(1);
            let installed = self.install(read.result.into_value().unwrap_or_default(), None);
            let saved = self.save().await;
            self.report(installed.and(saved));
        }
    }

    /// `host` is this host's ID, if its agent token proves it. It replaces the ID of a certificate
    /// that was copied from another server, whose removal would otherwise lock out both.
    async fn renew(
        &mut self,
        stored: Option<AgentCa>,
        host: Option<HostId>,
        link: &AgentCaLink,
    ) -> Result<(), String> {
        let now = now();
        let pem = self.identity.as_ref().map_or("", |it| it.expose());
        let current = OperatorChain::from_pem(pem.as_bytes()).map_err(|it| it.to_string())?;
        let remaining = remaining(&current, now);
        let is_due = remaining < link.cert_ttl / 2;
        let Some(ca) = stored.filter(|ca| may_issue(ca, &self.trusted, is_due)) else {
            // Report the missing CA only when the certificate nears its expiry, because a new
            // server normally lacks the CA until it has caught up with the leader.
            if remaining < link.cert_ttl.min(model::agent_ca::DEFAULT_CERT_TTL) / 4 {
                return Err(format!(
                    "the certificate is valid only until {}, and this server's data lacks the \
                     current CA; if it cannot reach its cluster, copy {} from another server and \
                     restart it",
                    current.not_after,
                    self.directory.display()
                ));
            }
            return Ok(());
        };
        let certified = pki::pem_host(pem);
        let host = host.or(certified);
        let is_outdated = is_due || host != certified || !agent_ca::has_issued(&ca, pem);
        // Also reissue a certificate that outlives `cert_ttl`, which happens to a server's first
        // certificate and after `cert_ttl` was lowered.
        let identity = (is_outdated || remaining > link.cert_ttl).then(|| {
            let seconds = u64::try_from(now.0 / 1_000_000_000).unwrap_or_default();
            agent_ca::issue_server_file(&ca, host, link.cert_ttl, seconds)
        });
        let trusted = ca.trusted();
        let revision = trusted.revision;
        self.install(trusted, identity.transpose().map_err(|it| it.to_string())?)?;
        self.save().await?;
        self.delete_imported_secrets(link)?;
        link.applied.store(revision, Ordering::Release);
        Ok(())
    }

    /// Applies a new certificate, and the CAs unless they are older than the current ones.
    fn install(
        &mut self,
        offered: TrustedCas,
        issued: Option<Secret<String>>,
    ) -> Result<(), String> {
        let is_newer = offered.revision > self.trusted.revision;
        if !is_newer && issued.is_none() {
            return Ok(());
        }
        let trusted = if is_newer { offered } else { self.trusted.clone() };
        let mut authority = ClientCaBundle::new();
        authority.add_pem(trusted.pem.as_bytes()).map_err(|it| it.to_string())?;
        let pem = issued.as_ref().or(self.identity.as_ref()).map(|it| it.expose().as_bytes());
        let identity = pem.map(|pem| OperatorChain::from_pem(pem)?.with_key(pem)).transpose();
        let identity = identity.map_err(|it| it.to_string())?;
        self.tls.set_agent_ca_credentials(authority, identity).map_err(|it| it.to_string())?;
        if !trusted.pem.contains(&self.trusted.pem) {
            self.tls.handle().retire_connections();
        }
        if is_newer {
            tracing::info!(revision = trusted.revision, "agent_ca: updated the trusted CAs");
        }
        if issued.is_some() {
            tracing::info!("agent_ca: renewed this server's certificate");
            self.identity = issued;
        }
        self.trusted = trusted;
        self.is_saved = false;
        Ok(())
    }

    async fn save(&mut self) -> Result<(), String> {
        if self.is_saved {
            return Ok(());
        }
        let directory = self.directory.clone();
        let identity = self.identity.clone();
        let authorities = self.trusted.to_file();
        let write = tokio::task::spawn_blocking(move || {
            // Write the certificate first. The previous CAs verify it too, so a crash between the
            // writes leaves usable files.
            if let Some(identity) = identity {
                small_file::replace_secret(&directory.join(SERVER_FILE), identity.expose())?;
            }
            small_file::replace(&directory.join(CA_FILE), &authorities)
        });
        write.await.map_err(|it| it.to_string())?.map_err(|it| it.to_string())?;
        self.is_saved = true;
        Ok(())
    }

    fn delete_imported_secrets(&self, link: &AgentCaLink) -> Result<(), String> {
        if link.first.lock().is_none() && link.bootstrap_token.lock().is_none() {
            return Ok(());
        }
        // Delete the CA key before the bootstrap token. A server that still has the key after a
        // crash can create a cluster, and then needs the token too.
        for path in [CA_KEY_FILE, BOOTSTRAP_TOKEN_FILE].map(|name| self.directory.join(name)) {
            if let Err(error) = std::fs::remove_file(&path)
                && error.kind() != ErrorKind::NotFound
            {
                return Err(format!("failed to delete the imported {}: {error}", path.display()));
            }
        }
        *link.bootstrap_token.lock() = None;
        *link.first.lock() = None;
        Ok(())
    }

    fn report(&mut self, result: Result<(), String>) {
        let failure = result.err();
        match &failure {
            _ if failure == self.failure => {}
            Some(error) => failures::raise!(error, Failure::AgentCa, "", "agent_ca: {error}"),
            None => Failure::AgentCa.clear_all(),
        }
        self.failure = failure;
    }
}

/// Returns the time for which the certificate stays valid, which is zero before its start.
fn remaining(certificate: &OperatorChain, now: Timestamp) -> Duration {
    let nanos = u64::try_from(certificate.not_after.0.saturating_sub(now.0)).ok();
    Duration::from_nanos(nanos.filter(|_| certificate.not_before <= now).unwrap_or_default())
}

/// Returns `true` if this server may issue its certificate from the `stored` CA, which requires
/// that agents with the `trusted` CAs accept that certificate.
fn may_issue(stored: &AgentCa, trusted: &TrustedCas, is_due: bool) -> bool {
    if stored.generation < trusted.generation() {
        // The store is still catching up. Use its older CA only if the certificate would otherwise
        // expire.
        return is_due && trusted.pem.contains(&stored.certificate);
    }
    let own = agent_ca::pin(&trusted.pem);
    own.is_ok() && stored.chain.iter().any(|pem| agent_ca::pin(pem) == own)
}

#[cfg(test)]
mod tests;
