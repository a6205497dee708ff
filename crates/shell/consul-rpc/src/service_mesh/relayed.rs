//! `ACLService` and `ConnectCAService`, which an agent relays from its own gRPC port.

use agent::{reject_anonymous, to_status};
use bytes::Bytes;
use consul_format::MessageWriter;
use futures_util::{StreamExt, stream};
use http_api::mesh_logic::require_connect;
use model::connect::CaRoots;
use prost::Message;
use server::{ReadOptions, Server, SignLeaf};
use state::query::CaRootsGet;
use tonic::Status;

use super::{
    ca::NOT_INITIALIZED,
    peerings::repeated,
    request::{malformed, message},
};
use crate::{call::Call, reply::GrpcReply};

pub(super) async fn log_in(call: Call) -> Result<GrpcReply, Status> {
    let request = Message::decode(call.bytes.clone()).map_err(malformed)?;
    let server = server(&call)?;
    Ok(GrpcReply::unary(None, agent::log_in(server, request).await?.encode_to_vec()))
}

pub(super) async fn log_out(call: Call) -> Result<GrpcReply, Status> {
    let request = Message::decode(call.bytes.clone()).map_err(malformed)?;
    let server = server(&call)?;
    Ok(GrpcReply::unary(None, agent::log_out(server, request).await?.encode_to_vec()))
}

fn server(call: &Call) -> Result<&Server, Status> {
    call.agent.server().ok_or_else(|| Status::unavailable("this agent is not a server"))
}

pub(super) async fn sign(call: Call) -> Result<GrpcReply, Status> {
    require_connect(&call.agent).map_err(|error| Status::failed_precondition(error.text))?;
    let csr_pem = message(&call)?.text(1).to_owned();
    let leaf =
        call.cluster().operate(&call.caller, SignLeaf { csr_pem }).await.map_err(to_status)?;
    Ok(GrpcReply::unary(None, MessageWriter::default().text(2, &leaf.chain_pem).finish()))
}

pub(super) async fn watch_roots(call: Call) -> Result<GrpcReply, Status> {
    require_connect(&call.agent).map_err(|error| Status::failed_precondition(error.text))?;
    let messages = stream::try_unfold((call, 0), |(call, sent)| async move {
        let (roots, index) = next_roots(&call, sent).await?;
        Ok::<_, Status>(Some((roots, (call, index))))
    });
    Ok(GrpcReply { meta: None, messages: messages.boxed() })
}

/// Waits for roots whose index differs from `sent`.
async fn next_roots(call: &Call, sent: u64) -> Result<(Bytes, u64), Status> {
    let wait = call.agent.startup_config().max_query_time;
    loop {
        reject_anonymous(call.cluster().identify(&call.caller).map_err(to_status)?)?;
        let options = ReadOptions { min_index: sent, wait, ..ReadOptions::STALE };
        let read =
            call.cluster().query(&call.caller, &CaRootsGet, options).await.map_err(to_status)?;
        let roots = read
            .result
            .value()
            .as_ref()
            .ok_or_else(|| Status::failed_precondition(NOT_INITIALIZED))?;
        if read.index != sent {
            return Ok((encode_roots(roots).into(), read.index));
        }
    }
}

fn encode_roots(ca: &CaRoots) -> Vec<u8> {
    let roots = ca.roots.iter().map(|root| {
        MessageWriter::default()
            .text(1, &root.id)
            .text(2, &root.name)
            .number(3, root.serial_number)
            .text(4, &root.signing_key_id)
            .text(5, &root.root_cert)
            .texts(6, &root.intermediate_certs)
            .number(7, root.active.into())
            .finish()
    });
    repeated(3, roots).text(1, &ca.active_root_id).text(2, &ca.trust_domain).finish()
}
