//! The RPC methods that a server offers to agents without a certificate: `auto_encrypt`,
//! `auto_config` and joining with a token.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::{Caller, error_phrase::AUTO_ENCRYPT_SETTING};
use pki::LeafCsr;
use rpc::{AUTO_CONFIG_METHOD, AUTO_ENCRYPT_METHOD, Body, Handler, JOIN_METHOD, Peer, Rejection};
use server::{AutoConfigure, ClusterClient, Server, SignLeaf};
use state::msgpack;

use super::{
    auto_encrypt::{SignRequest, SignResponse},
    join::JoinService,
};

/// Size limit of a request, which is read before its sender is authorized.
const MAX_REQUEST_BYTES: usize = 64 << 10;

/// An RPC handler that serves the methods that need no certificate, and passes others on.
pub(crate) struct Enrollment {
    next: Arc<dyn Handler>,
    cluster: ClusterClient,
    joins: JoinService,
    /// The value of `auto_encrypt.allow_tls`.
    allows_auto_encrypt: bool,
}

impl Handler for Enrollment {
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

impl Enrollment {
    pub(crate) fn new(server: &Server, serf: serf::Serf, config: &config::AgentConfig) -> Self {
        Self {
            next: server.rpc_handler(),
            cluster: server.cluster(),
            joins: JoinService::new(server.cluster(), serf, config),
            allows_auto_encrypt: config.tls.auto_encrypt.allow_tls,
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
        if !self.allows_auto_encrypt {
            return Err(Rejection::forbidden(format!("set {AUTO_ENCRYPT_SETTING} on the servers")));
        }
        let request = request.bytes_up_to(MAX_REQUEST_BYTES).await?;
        // Discard the decoder's error message, because it could quote the token.
        let SignRequest { token, csr_pem } = msgpack::read(&request)
            .map_err(|_| Rejection::invalid("malformed auto_encrypt request"))?;
        // Sign only an agent's CSR. The caller has shown no certificate, and must not be able to
        // obtain a service's certificate here.
        let LeafCsr::Agent(_) = LeafCsr::from_pem(&csr_pem).map_err(Rejection::invalid)? else {
            return Err(Rejection::invalid("the CSR does not identify a client agent"));
        };
        let signed = self.cluster.operate(&Caller::Client(token), SignLeaf { csr_pem }).await;
        let response: SignResponse = signed.map_err(|error| error.to_string());
        Ok(msgpack::write(Vec::new(), &response).map_err(Rejection::internal)?.into())
    }
}

#[test]
fn joining_keeps_its_released_format() {
    use model::join::{JoinRequest, JoinResponse};
    use server::AutoConfigured;

    use crate::test_recordings::check_message;

    check_message::<JoinRequest>(JOIN_METHOD, "request");
    check_message::<JoinResponse>(JOIN_METHOD, "response");
    check_message::<AutoConfigure>(AUTO_CONFIG_METHOD, "request");
    check_message::<Result<AutoConfigured, String>>(AUTO_CONFIG_METHOD, "response");
}
