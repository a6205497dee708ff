//! Renewal of the certificate from `auto_config`, which is persisted and authenticates the request
//! for its successor.

use std::net::SocketAddr;

use config::{AgentArgs, AutoConfigClient};
use failures::Failure;
use model::{Caller, Secret};
use pki::OperatorChain;
use server::{SignLeaf, SignedLeaf};
use tokio::{
    task::spawn_blocking,
    time::{Duration, sleep},
};

use super::{MIN_RENEWAL_INTERVAL, Requester};
use crate::{
    configuration::load::load,
    identity::{auto_config::introduce, auto_encrypt::read_roots},
    storage::auto_config::ResponseFile,
    system::wall_clock::now,
};

impl Requester {
    /// Installs the persisted certificate, if it is usable.
    pub(super) fn install_persisted(&self) -> Option<ResponseFile> {
        let (client, _) = self.auto_config.as_ref()?;
        let file = ResponseFile::read(&client.response_file).ok()?.filter(is_unexpired)?;
        let (chain_pem, key) = file.certificate()?;
        self.install(chain_pem, &key).ok()?;
        Some(file)
    }

    /// Has the CSR signed, and persists the result.
    pub(super) async fn renew(
        &self,
        client: &AutoConfigClient,
        args: &AgentArgs,
        server: SocketAddr,
        csr_pem: String,
        key: &Secret<String>,
    ) -> Result<SignedLeaf, String> {
        let current = self.response.lock().clone().filter(is_unexpired);
        if let Some(mut file) = current
            && let Some(leaf) = self.sign_with_agent_token(csr_pem.clone()).await?
        {
            file.set_certificate(&self.id, &leaf, key);
            let roots = read_roots(&self.cluster, &Caller::ANONYMOUS, 0, Duration::ZERO).await;
            if let Ok((Some(roots), index)) = roots {
                file.set_roots(&roots, index);
            }
            self.persist(client, file).await;
            return Ok(leaf);
        }
        tracing::warn!("auto_config: the certificate or token is invalid; using the intro token");
        let response =
            introduce(self.anonymous_client()?, server, client, &self.id, &csr_pem).await?;
        self.persist(client, ResponseFile::new(&self.id, &response, key)).await;
        // Load the whole configuration again, so that an agent token in the operator's files keeps
        // its precedence over the new one.
        let args = args.clone();
        match spawn_blocking(move || load(&args).ok()).await {
            Ok(Some((config, _))) => self.tokens.set_configured(&config.agent_tokens),
            _ => failures::raise!(
                error,
                Failure::Definition,
                "",
                "auto_config: cannot apply the new token; run `consul reload`"
            ),
        }
        Ok(response.leaf)
    }

    /// Has the CSR signed with the agent token. Returns `None` if the servers reject the
    /// certificate or the token, so that the caller uses the intro token. An outage is an error
    /// instead, because each use of the intro token creates another ACL token.
    async fn sign_with_agent_token(&self, csr_pem: String) -> Result<Option<SignedLeaf>, String> {
        let sign = async {
            match self.cluster.operate(&self.tokens.agent_caller(), SignLeaf { csr_pem }).await {
                Ok(leaf) => Ok(Some(leaf)),
                Err(error) if error.is_denial() => Ok(None),
                Err(error) => {
                    // Delay the error, so that `wait_for_rejection` below can finish first. The
                    // cause may be a rejected certificate, which that function has yet to confirm.
                    sleep(MIN_RENEWAL_INTERVAL).await;
                    Err(error.to_string())
                }
            }
        };
        tokio::select! {
            signed = sign => signed,
            () = self.wait_for_rejection(Duration::ZERO) => Ok(None),
        }
    }

    /// Saves the response. Errors are only logged, because a full disk must not keep the agent from
    /// using its new certificate.
    async fn persist(&self, client: &AutoConfigClient, file: ResponseFile) {
        *self.response.lock() = Some(file.clone());
        let path = client.response_file.clone();
        if let Ok(Err(error)) = spawn_blocking(move || file.write(&path)).await {
            failures::raise!(
                error,
                Failure::Storage,
                "auto-config",
                "auto_config: failed to persist the certificate: {error}"
            );
        } else {
            Failure::Storage.clear("auto-config");
        }
    }
}

fn is_unexpired(file: &ResponseFile) -> bool {
    let chain = file.certificate().and_then(|it| OperatorChain::from_pem(it.0.as_bytes()).ok());
    chain.is_some_and(|chain| now().0 < chain.not_after.0)
}
