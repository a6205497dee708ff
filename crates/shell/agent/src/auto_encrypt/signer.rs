//! The server's half of `auto_encrypt`: it has CSRs signed, and trusts the resulting certificates.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::Caller;
use pki::LeafCsr;
use rpc::{AUTO_CONFIG_METHOD, AUTO_ENCRYPT_METHOD, Body, Handler, JOIN_METHOD, Peer, Rejection};
use server::{AutoConfigure, ClusterClient, Server, SignLeaf};
use state::{msgpack, query::CaRootsGet};

use super::{MAX_REQUEST_BYTES, SignRequest, SignResponse, join::JoinService};
use crate::tls::rpc::RpcTls;

/// An RPC handler that serves the methods that need no certificate, and passes others on.
pub(crate) struct Signer {
    next: Arc<dyn Handler>,
    cluster: ClusterClient,
    joins: JoinService,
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
            AUTO_CONFIG_METHOD => Box::pin(async move { self.configure(request).await }),
            JOIN_METHOD => Box::pin(async move { self.join(&peer, request).await }),
            _ => Arc::clone(&self.next).handle(peer, method, request),
        }
    }

    fn local_server(&self) -> Option<rpc::LocalServer> {
        self.next.local_server()
    }
}

impl Signer {
    pub(crate) fn new(server: &Server, serf: serf::Serf, config: &config::AgentConfig) -> Self {
        Self {
            next: server.rpc_handler(),
            cluster: server.cluster(),
            joins: JoinService::new(server.cluster(), serf, config),
            is_enabled: config.tls.auto_encrypt.allow_tls,
        }
    }

    async fn configure(&self, request: Body) -> Result<Body, Rejection> {
        let request: AutoConfigure = msgpack::read(&request.bytes_up_to(MAX_REQUEST_BYTES).await?)
            .map_err(|_| Rejection::invalid("malformed auto_config request"))?;
        let response = self.cluster.operate(&Caller::ANONYMOUS, request).await;
        let response = response.map_err(|error| error.to_string());
        Ok(msgpack::write(Vec::new(), &response).map_err(Rejection::internal)?.into())
    }

    async fn join(&self, peer: &Peer, request: Body) -> Result<Body, Rejection> {
        let request = msgpack::read(&request.bytes_up_to(MAX_REQUEST_BYTES).await?)
            .map_err(|_| Rejection::invalid("malformed join request"))?;
        let response = self.joins.join(peer.address, request).await;
        Ok(msgpack::write(Vec::new(), &response).map_err(Rejection::internal)?.into())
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

/// Trusts the roots in the local store. [`follow_roots`] reports a failure to read them.
pub(crate) fn trust_stored_roots(server: &Server, tls: &RpcTls) {
    let Ok(stored) = server.cached_result(&CaRootsGet) else { return };
    let roots = stored.value().iter().flat_map(|it| &it.roots).map(|it| it.root_cert.clone());
    if let Err(error) = tls.set_connect_roots(roots.collect()) {
        tracing::error!("auto_encrypt: failed to trust the CA roots: {error}");
    }
}

/// Keeps the RPC listener's trust in step with the roots of the Connect CA. Never returns.
///
/// It reads the local store, so that client agents can connect while there is no leader.
pub(crate) async fn follow_roots(server: &Server, tls: RpcTls) {
    let mut consul_roots = server.standby().consul_roots();
    while !server.standby().is_serving() {
        let roots = consul_roots.borrow_and_update().clone();
        if let Err(error) = tls.set_connect_roots(roots) {
            tracing::error!("auto_encrypt: failed to trust Consul's CA roots: {error}");
        }
        tokio::select! {
            () = server.standby().serving() => {}
            _ = consul_roots.changed() => {}
        }
    }
    loop {
        let stored = match server.cached_result(&CaRootsGet) {
            Ok(stored) => stored,
            Err(error) => {
                return tracing::error!("auto_encrypt: failed to read the CA roots: {error}");
            }
        };
        trust_stored_roots(server, &tls);
        stored.changed().await;
    }
}
