//! The body of `PUT /v1/catalog/deregister`.

use model::{Scope, Str, Tenancy, catalog::Deregistration};
use syntax::decoder::Fields;

use super::Place;
use crate::{error::Failure, request::tenancy::InBody};

/// What is to be removed.
#[derive(Debug)]
pub(crate) struct Body {
    place: Place,
    node: Str,
    service_id: Str,
    check_id: Str,
}

pub(crate) fn read(fields: &mut Fields<'_, '_>) -> Body {
    // Clients send the node's address as well; the official build does not look at it.
    fields.ignore(&["Address"]);
    Body {
        place: Place::read(fields),
        node: fields.text("Node"),
        service_id: fields.text("ServiceID"),
        check_id: fields.text("CheckID"),
    }
}

impl Body {
    /// The content of the command. Refuses rows that a client may not remove, such as imported
    /// ones. `tenancy` finds partition and namespace from what the body and the rest of the request
    /// say.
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
