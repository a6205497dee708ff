//! `/v1/internal/service-virtual-ip`: assigns manual virtual IPs to a service, in addition to its
//! automatically allocated virtual IP.

use model::{Str, catalog::PeeredName};
use serde::Serialize;
use state::{Accepted, Command};
use syntax::decoder::Fields;

use crate::{
    call::Call,
    error::HttpError,
    request::{
        decode::DECODE_FAILED, read_options::require_local_datacenter, tenancy::BodyTenancy,
    },
    response::reply::Reply,
};

struct AssignRequest {
    service: Str,
    addresses: Vec<Str>,
    datacenter: Str,
    partition: Str,
    namespace: Str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct AssignResponse {
    found: bool,
    /// The services from which a requested virtual IP was unassigned.
    unassigned_from: Option<Vec<PeeredName>>,
}

impl AssignRequest {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            service: fields.text("Service"),
            addresses: fields.strings("ManualVIPs"),
            datacenter: fields.text("Datacenter"),
            partition: fields.text("Partition"),
            namespace: fields.text("Namespace"),
        }
    }
}

/// `PUT /v1/internal/service-virtual-ip`
pub(super) async fn assign(call: Call) -> Result<Reply, HttpError> {
    let body = call.decode_body(DECODE_FAILED, AssignRequest::read)?;
    call.require_datacenter()?;
    let AssignRequest { service, addresses, datacenter, partition, namespace } = body;
    require_local_datacenter(&datacenter, call.datacenter())?;
    let tenancy = call.scope().tenancy_with_body(&[BodyTenancy::new(&partition, &namespace)])?;
    let command = Command::VirtualAddressesPut { tenancy, service: service.into(), addresses };
    match call.apply_command(command).await? {
        Accepted::Reassigned(others) => call.json(&AssignResponse {
            found: others.is_some(),
            unassigned_from: others.filter(|others| !others.is_empty()),
        }),
        _ => Err(HttpError::internal("unexpected result type from the state store")),
    }
}
