//! Decides from the caller's permissions whether a mesh gateway may be used; see
//! [`state::gateway_verification`].

use futures_util::future::BoxFuture;
use model::{
    Caller, Tenancy,
    acl::{Access, Permission, Resource},
};
use state::{
    CatalogWrite, Command, GatewayId, Reader, UNVERIFIED_GATEWAYS_VERSION,
    gateway_verification::registered_gateways,
};

use super::LocalBackend;
use crate::RpcError;

impl LocalBackend {
    /// Returns the command to commit instead, if `command` registers a mesh gateway and the caller
    /// lacks `mesh:write`.
    pub(super) fn as_unverified(&self, caller: &Caller, command: &Command) -> Option<Box<Command>> {
        let is_permitted = |gateway: &GatewayId| {
            let partition = Tenancy::of_partition(&gateway.tenancy.partition);
            let required = Permission::unnamed(Resource::Mesh, Access::Write, &partition);
            self.require(caller, &required).is_ok()
        };
        if registered_gateways(command).iter().all(is_permitted)
            || !self.replica.options().acl.enforces_gateway_permission
            || self.replica.store().apply_version() < UNVERIFIED_GATEWAYS_VERSION
        {
            return None;
        }
        let write = match command {
            Command::Register(registration) => CatalogWrite::Register(registration.clone().into()),
            Command::Txn(operations) => CatalogWrite::Txn(operations.clone()),
            _ => return None,
        };
        Some(Box::new(Command::GatewayRegister(write)))
    }

    /// Verifies a gateway whose configuration `caller` has fetched, if the caller may do so. The
    /// server does this, so that it also works for the client agents of earlier releases.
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
                    .require(caller, &command.required_permissions(&self.replica.store()))
                    .is_ok();
            if is_permitted {
                self.command(caller, command).await?;
            }
            Ok(())
        })
    }
}
