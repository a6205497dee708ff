//! Decides from the caller's permissions whether a mesh gateway may be used; see
//! [`state::gateway_verification`].

use futures_util::future::BoxFuture;
use model::Caller;
use state::{Command, GatewayId, Reader};

use super::LocalBackend;
use crate::RpcError;

impl LocalBackend {
    /// Marks a mesh gateway as verified if `caller`, which has fetched its configuration, has the
    /// permission to do so.
    ///
    /// The server does this instead of the gateway's agent, so that it also works for the client
    /// agents of earlier releases.
    ///
    /// # Errors
    /// Fails if the command cannot be committed, so that the proxy's agent asks again.
    pub(super) fn verify_gateway<'a>(
        &'a self,
        caller: &'a Caller,
        gateway: GatewayId,
    ) -> BoxFuture<'a, Result<(), RpcError>> {
        Box::pin(async move {
            if !gateway.is_unverified(&Reader::new(&self.replica.store())) {
                return Ok(());
            }
            let command = Command::GatewayVerify(gateway);
            // Only a token vouches for a gateway, never an agent that reads on its own behalf.
            let is_permitted = matches!(caller, Caller::Client(_))
                && self
                    .acl
                    .require(caller, &command.required_permissions(&self.replica.store()))
                    .is_ok();
            if is_permitted {
                self.command(caller, command).await?;
            }
            Ok(())
        })
    }
}
