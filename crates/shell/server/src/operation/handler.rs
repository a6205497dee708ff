//! Declares the effect, the permissions and the handler of each operation. The implementations
//! are in this module, so that components do not import the router.

mod acl;
mod cluster;
mod data;
mod hosts;
mod keys;
mod peering;

use model::{
    Tenancy,
    acl::{Access, Permission, Required, Resource},
    join::HostId,
};
use state::{RequestId, Store};

use super::{Operate, OperationRouter};
use crate::{RpcError, forward::Effect};

/// Identifies a request and its sender.
pub(super) struct Origin {
    pub(super) request: RequestId,
    /// The joined host to which the caller's token belongs.
    pub(super) host: Option<HostId>,
}

pub(super) type Handled<O> = Result<<O as Operate>::Outcome, RpcError>;

/// The leader's side of an operation. No item has a default, so an omission does not compile.
pub(super) trait Handler: Operate {
    /// The consequence of running the operation twice under one request ID.
    const EFFECT: Effect;

    /// Returns the permissions that the operation requires, given the state in `store`.
    fn permissions(&self, store: &Store) -> Required;

    /// Runs the operation. The caller must be authorized.
    fn handle(
        self,
        leader: &OperationRouter,
        origin: Origin,
    ) -> impl Future<Output = Handled<Self>> + Send;
}

/// Requires access to a resource of the whole cluster, which the default partition grants.
fn cluster_permission(resource: Resource, access: Access) -> Required {
    Permission::unnamed(resource, access, &Tenancy::default())
}
