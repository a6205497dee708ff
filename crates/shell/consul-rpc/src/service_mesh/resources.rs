//! `ResourceService`, behind an agent's `/api/multicluster/v2/exportedservices`. The numbers are
//! those of the protobuf fields.

use agent::to_status;
use consul_format::{Message, MessageWriter};
use model::{ServiceExport, Str, Tenancy, config_entry::Consumer, tenancy::default_name};
use state::{Command, query::ServiceExportList};
use tonic::Status;
use uuid::Uuid;

use super::{
    peerings::repeated,
    request::{malformed, message, require_default},
};
use crate::{call::Call, reply::GrpcReply};

/// The group, version and kind of the only resource type.
const TYPE: [&str; 3] = ["multicluster", "v2", "ExportedServices"];
const TYPE_URL: &str = "type.googleapis.com/hashicorp.consul.multicluster.v2.ExportedServices";

pub(super) async fn read(call: Call) -> Result<GrpcReply, Status> {
    let name = read_id(&message(&call)?)?;
    respond(&call, name, true).await
}

pub(super) async fn list(call: Call) -> Result<GrpcReply, Status> {
    let request = message(&call)?;
    check_type_and_tenancy(&request, 1)?;
    respond(&call, request.text(3).into(), false).await
}

pub(super) async fn write(call: Call) -> Result<GrpcReply, Status> {
    let resource = message(&call)?.message(1).map_err(malformed)?;
    let name = read_id(&resource)?;
    let data = resource.message(7).and_then(|any| any.message(2)).map_err(malformed)?;
    let export = ServiceExport {
        name: name.clone(),
        partition: default_name(),
        namespace: default_name(),
        services: data.texts(1).map(Str::from).collect(),
        consumers: data.field_values(2).map(read_consumer).collect::<Result<_, _>>()?,
        metadata: resource.string_map(5).map_err(malformed)?,
        uid: Uuid::new_v4().to_string().into(),
        generation: Uuid::new_v4().to_string().into(),
        create_index: 0,
        modify_index: 0,
    };
    let cas = read_version(resource.text(3))?;
    apply(&call, Command::ServiceExportPut { export, cas }).await?;
    respond(&call, name, true).await
}

pub(super) async fn delete(call: Call) -> Result<GrpcReply, Status> {
    let request = message(&call)?;
    let name = read_id(&request)?;
    let cas = read_version(request.text(2))?;
    apply(&call, Command::ServiceExportDelete { tenancy: Tenancy::default(), name, cas }).await?;
    Ok(GrpcReply::unary(None, Vec::new()))
}

async fn apply(call: &Call, command: Command) -> Result<(), Status> {
    let outcome = call.cluster().command(&call.caller, command).await.map_err(to_status)?;
    if outcome.is_success() { Ok(()) } else { Err(version_mismatch()) }
}

async fn respond(call: &Call, name: Str, is_exact: bool) -> Result<GrpcReply, Status> {
    let query = ServiceExportList { tenancy: Tenancy::default(), name, is_exact };
    let read = call.read_now(&query).await?;
    let exports = read.result.value();
    if is_exact && exports.is_empty() {
        return Err(if read.filtered_by_acls {
            Status::permission_denied(
                "Permission denied: the token needs 'service:read' on each service",
            )
        } else {
            Status::not_found("resource not found")
        });
    }
    Ok(GrpcReply::unary(None, repeated(1, exports.iter().map(|it| encode_resource(it))).finish()))
}

/// Returns the name in the ID that is the first field of `parent`.
fn read_id(parent: &Message<'_>) -> Result<Str, Status> {
    let id = parent.message(1).map_err(malformed)?;
    check_type_and_tenancy(&id, 3)?;
    Ok(id.text(2).into())
}

/// Checks the type in `field`, and the tenancy in the next field.
fn check_type_and_tenancy(parent: &Message<'_>, field: u64) -> Result<(), Status> {
    let kind = parent.message(field).map_err(malformed)?;
    if [1, 2, 3].map(|field| kind.text(field)) != TYPE {
        return Err(Status::invalid_argument(format!(
            "resource type not registered; the only type is {}",
            TYPE.join(".")
        )));
    }
    let tenancy = parent.message(field + 1).map_err(malformed)?;
    require_default("partition", tenancy.text(1))
        .and_then(|()| require_default("namespace", tenancy.text(2)))
        .map_err(Status::invalid_argument)
}

fn read_consumer(bytes: &[u8]) -> Result<Consumer, Status> {
    let consumer = Message::read(bytes).map_err(malformed)?;
    Ok(Consumer {
        peer: consumer.text(1).into(),
        partition: consumer.text(2).into(),
        sameness_group: Str::default(),
    })
}

fn read_version(version: &str) -> Result<Option<u64>, Status> {
    (!version.is_empty()).then(|| version.parse().map_err(|_| version_mismatch())).transpose()
}

fn version_mismatch() -> Status {
    Status::aborted("version mismatch: the resource has changed; read it again and retry")
}

fn encode_resource(export: &ServiceExport) -> Vec<u8> {
    let new = MessageWriter::default;
    let kind = new().text(1, TYPE[0]).text(2, TYPE[1]).text(3, TYPE[2]).finish();
    let tenancy = new().text(1, &export.partition).text(2, &export.namespace).finish();
    let id =
        new().text(1, &export.uid).text(2, &export.name).message(3, &kind).message(4, &tenancy);
    let consumers =
        export.consumers.iter().map(|it| new().text(1, &it.peer).text(2, &it.partition).finish());
    let data = repeated(2, consumers).texts(1, &export.services).finish();
    new()
        .message(1, &id.finish())
        .text(3, &export.modify_index.to_string())
        .text(4, &export.generation)
        .string_map(5, &export.metadata)
        .message(7, &new().text(1, TYPE_URL).message(2, &data).finish())
        .finish()
}
