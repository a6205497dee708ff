//! The body of `PUT /v1/catalog/deregister`.

use model::{Scope, Str, Tenancy, catalog::Deregistration};
use syntax::decoder::Fields;

use super::Place;
use crate::{error::Failure, request::tenancy::InBody};

#[derive(Debug)]
pub(crate) struct Body {
    place: Place,
    node: Str,
    service_id: Str,
    check_id: Str,
}

pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Body {
    // Clients also send the node's address, which Consul ignores.
    fields.ignore(&["Address"]);
    Body {
        place: Place::read(fields),
        node: fields.text("Node"),
        service_id: fields.text("ServiceID"),
        check_id: fields.text("CheckID"),
    }
}

impl Body {
    /// Validates the body and builds the deregistration. Imported data cannot be removed. `tenancy`
    /// resolves the partition and namespace from the body and the rest of the request.
    pub(crate) fn accept(
        self,
        datacenter: &str,
        tenancy: impl FnOnce(&[InBody<'_>]) -> Result<Tenancy, Failure>,
    ) -> Result<Deregistration, Failure> {
        self.place.require_ours("deregister", datacenter)?;
        if self.node.is_empty() {
            return Err(Failure::internal("Must provide node"));
        }
        let Tenancy { partition, namespace } = tenancy(&[self.place.names()])?;
        Ok(Deregistration {
            scope: Scope::local(&partition),
            node: self.node,
            namespace,
            service_id: self.service_id,
            check_id: self.check_id,
        })
    }
}
