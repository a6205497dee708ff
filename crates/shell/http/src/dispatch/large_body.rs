//! Admission checks that a request must pass before its large body is buffered.

use http::Method;
use model::acl::{Access, Permission, Resource};
use tokio::sync::OwnedSemaphorePermit;

use crate::{call::Call, endpoint::BodyType, error::HttpError};

/// Admits a large request body by reserving `size` bytes of the client's body budget. For a KV
/// write, first checks `key:write`, because that permission depends only on the path.
pub(super) async fn admit(
    call: &Call,
    body_type: BodyType,
    size: usize,
) -> Result<OwnedSemaphorePermit, HttpError> {
    // A non-canonical path may be redirected to a different key.
    let writes_key =
        body_type == BodyType::Value && call.method == Method::PUT && call.redirect_to.is_none();
    if writes_key && call.cluster().acls_enabled() {
        // Wait until the cluster is ready, because until then the store may lack the token's
        // policies.
        Box::pin(call.cluster().wait_ready()).await?;
        let key = call.path_suffix.as_str().into();
        let required = Permission::named(Resource::Key, Access::Write, &call.tenancy()?, &key);
        call.cluster().require(&call.caller, &required)?;
    }
    let identity = call.identity().ok();
    let accessor = identity.and_then(|identity| Some(identity.token()?.accessor_id.clone()));
    call.api.body_budgets().reserve((call.address, accessor), size)
}
