//! Authorizes a command while ACLs are enabled, for its commit and for its preview.

use model::{
    Caller, Tenancy,
    acl::{Access, Permission, Required, Resource},
};
use state::{Command, spelling::Extent};

use super::confinement;
use crate::{RpcError, acl::AclResolver, replica::Replica};

/// `required` is [`Command::required_permissions`], for the store to which the command applies.
pub(super) fn authorize(
    acl: &AclResolver,
    replica: &Replica,
    caller: &Caller,
    command: &Command,
    required: &Required,
) -> Result<(), RpcError> {
    let extent = match command {
        Command::Register(_)
        | Command::Deregister(_)
        | Command::GatewayVerify(_)
        | Command::GatewayTunnelsPut { .. } => Extent::Instance,
        _ => Extent::Service,
    };
    let identity = acl.resolve(caller)?;
    acl.authorize_spellings(caller, &identity, required, extent)?;
    confinement::check_command(&identity, command)?;
    // A v2 export also requires the permission of the config entry that is generated from it.
    let partition = match command {
        _ if !replica.options().acl.enforces_export_permission => return Ok(()),
        Command::ServiceExportPut { export, .. } => &export.partition,
        Command::ServiceExportDelete { tenancy, .. } => &tenancy.partition,
        _ => return Ok(()),
    };
    let tenancy = Tenancy::of_partition(partition);
    acl.require(caller, &Permission::unnamed(Resource::Mesh, Access::Write, &tenancy))
}
