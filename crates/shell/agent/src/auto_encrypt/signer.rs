//! The server's half of `auto_encrypt`: it has CSRs signed, and trusts the resulting certificates.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use model::Caller;
use pki::LeafCsr;
use rpc::{AUTO_ENCRYPT_METHOD, Body, Handler, Peer, Rejection};
use server::{ClusterClient, Server, SignLeaf};
use state::msgpack;

use super::{MAX_REQUEST_BYTES, ROOTS_RETRY_DELAY, SignRequest, SignResponse, read_roots};
use crate::tls::rpc::RpcTls;

const ROOTS_WAIT: Duration = Duration::from_secs(300);

/// An RPC handler that serves [`AUTO_ENCRYPT_METHOD`] and passes other methods on.
pub(crate) struct Signer {
    next: Arc<dyn Handler>,
    cluster: ClusterClient,
    /// `auto_encrypt.allow_tls`.
    is_enabled: bool,
}

impl Handler for Signer {
    fn handle(
        self: Arc<Self>,
        peer: Arc<Peer>,
        method: &str,
        request: Body,
    ) -> BoxFuture<'static, Result<Body, Rejection>> {
        match method {
            AUTO_ENCRYPT_METHOD => Box::pin(async move { self.sign(request).await }),
            _ => Arc::clone(&self.next).handle(peer, method, request),
        }
    }
}

impl Signer {
    pub(crate) fn new(server: &Server, settings: &config::AutoEncrypt) -> Self {
        Self {
            next: server.rpc_handler(),
            cluster: server.cluster(),
            is_enabled: settings.allow_tls,
        }
    }

    async fn sign(&self, request: Body) -> Result<Body, Rejection> {
        if !self.is_enabled {
            return Err(Rejection::forbidden("set auto_encrypt.allow_tls on the servers"));
        }
        let request = request.bytes_up_to(MAX_REQUEST_BYTES).await?;
        // The decoder's message could quote the token.
        let SignRequest { token, csr_pem } = msgpack::read(&request)
            .map_err(|_| Rejection::invalid("malformed auto_encrypt request"))?;
        // The caller has no certificate, so it must not obtain one for a service.
        let LeafCsr::Agent(_) = LeafCsr::from_pem(&csr_pem).map_err(Rejection::invalid)? else {
            return Err(Rejection::invalid("the CSR does not identify a client agent"));
        };
        let signed = self.cluster.operate(&Caller::Client(token), SignLeaf { csr_pem }).await;
        let response: SignResponse = signed.map_err(|error| error.to_string());
        Ok(msgpack::write(Vec::new(), &response).map_err(Rejection::internal)?.into())
    }
}

/// Keeps the RPC listener's trust in step with the roots of the Connect CA. Never returns.
pub(crate) async fn follow_roots(cluster: ClusterClient, tls: RpcTls) {
    let mut index = 0;
    loop {
        // The read fails until this server has caught up, which Raft reports.
        let Ok((roots, next)) = read_roots(&cluster, &Caller::Agent, index, ROOTS_WAIT).await
        else {
            tokio::time::sleep(ROOTS_RETRY_DELAY).await;
            continue;
        };
        index = next.max(1);
        let roots = roots.into_iter().flat_map(|roots| roots.roots).map(|root| root.root_cert);
        if let Err(error) = tls.set_connect_roots(roots.collect()) {
            tracing::error!("auto_encrypt: failed to trust the CA roots: {error}");
        }
    }
}
