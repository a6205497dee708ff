//! The body of `PUT /v1/catalog/deregister`.

use model::{NodeName, Scope, Str, Tenancy, catalog::Deregistration};
use syntax::decoder::Fields;

use super::CatalogTarget;
use crate::{error::HttpError, request::tenancy::BodyTenancy};

#[derive(Debug)]
pub(crate) struct Body {
    target: CatalogTarget,
    node: NodeName,
    service_id: Str,
    check_id: Str,
}

pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Body {
    // Clients also send the node's address, which Consul ignores.
    fields.ignore(&["Address"]);
    Body {
        target: CatalogTarget::read(fields),
        node: fields.text("Node").into(),
        service_id: fields.text("ServiceID"),
        check_id: fields.text("CheckID"),
    }
}

impl Body {
    /// Builds the deregistration. Imported data cannot be removed. `tenancy` resolves the partition
    /// and namespace from the body and the rest of the request.
    pub(crate) fn resolve(
        self,
        datacenter: &str,
        tenancy: impl FnOnce(&[BodyTenancy<'_>]) -> Result<Tenancy, HttpError>,
    ) -> Result<Deregistration, HttpError> {
        self.target.require_local("deregister", datacenter)?;
        let Tenancy { partition, namespace } = tenancy(&[self.target.tenancy()])?;
        Ok(Deregistration {
            scope: Scope::local(&partition),
            node: self.node,
            namespace,
            service_id: self.service_id,
            check_id: self.check_id,
        })
    }
}
