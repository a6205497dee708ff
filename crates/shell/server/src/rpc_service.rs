//! The methods that a server offers to other agents.

use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use rpc::{Body, Peer, Rejection};

use crate::cluster_client::LocalBackend;

/// Passes each call to the component that serves its method. A method either authorizes the token
/// in its request, is restricted to servers, or returns what any client may know.
#[derive(Debug)]
pub(crate) struct RpcService {
    pub(crate) backend: Arc<LocalBackend>,
}

type Response = BoxFuture<'static, Result<Body, Rejection>>;

impl rpc::Handler for RpcService {
    fn handle(self: Arc<Self>, peer: Arc<Peer>, method: &str, body: Body) -> Response {
        self.route(peer, method, body).unwrap_or_else(|error| async { Err(error) }.boxed())
    }
}

impl RpcService {
    fn route(
        self: Arc<Self>,
        peer: Arc<Peer>,
        method: &str,
        body: Body,
    ) -> Result<Response, Rejection> {
        let backend = Arc::clone(&self.backend);
        Ok(match method {
            crate::leader_request::STATUS => {
                crate::forward::unary(
                    body,
                    move |()| async move { Ok((backend.status().await?, 0)) },
                )
                .boxed()
            }
            _ => return Err(Rejection::unknown_method(method)),
        })
    }
}
