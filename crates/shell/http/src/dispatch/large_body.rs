//! The checks that a request must pass before a large body is read into memory.

use http::Method;
use model::rights::{Access, Resource, Right};
use tokio::sync::OwnedSemaphorePermit;

use crate::{call::Call, endpoint::Takes, error::Failure};

impl Call {
    /// Checks the permission if the path determines it, and charges `size` bytes to the client.
    pub(crate) async fn admit_large_body(
        &self,
        takes: Takes,
        size: usize,
    ) -> Result<OwnedSemaphorePermit, Failure> {
        // A path that is not clean may be redirected, and then names another key.
        let writes_key =
            takes == Takes::Value && self.method == Method::PUT && self.clean.is_none();
        if writes_key && self.door().has_access_control() {
            // Before that, the store may still lack the token's policies.
            Box::pin(self.door().ready()).await?;
            let key = self.rest.as_str().into();
            let required = Right::to(Resource::Key, Access::Write, &self.tenancy()?, &key);
            self.door().require(&self.caller, &required)?;
        }
        let identity = self.identity().ok();
        let accessor = identity.and_then(|identity| Some(identity.token()?.accessor_id.clone()));
        self.api.body_budgets().reserve((self.address, accessor), size)
    }
}
