//! `ConnectCA.*`

use consul_format::{GoValue, encode, go};
use http_api::mesh_logic::{CaConfigurationBody, ca_configuration, require_connect};
use model::connect::SpiffeId;
use server::{RpcError, SignLeaf, SignedLeaf};
use state::query;

use super::request::read_struct;
use crate::{call::Call, error::Error, reply::Reply};

pub(super) const NOT_INITIALIZED: &str = "CA has not finished initializing";
/// After exactly this text, an agent keeps its certificate and retries with jitter.
const RATE_LIMITED: &str = "Rate limit reached, try again later";

pub(super) async fn roots(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let read = call.read(&query::CaRootsGet).await?;
    let roots = read.result.value().as_ref().ok_or(NOT_INITIALIZED)?;
    Ok(Reply::read(&read, encode::ca_roots(roots)))
}

pub(super) async fn sign(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let csr_pem = call.body().text("CSR").to_owned();
    match call.cluster().operate(&call.caller, SignLeaf { csr_pem }).await {
        Ok(leaf) => Ok(Reply::value(issued_cert(&leaf))),
        Err(RpcError::RateLimited(_)) => Err(RATE_LIMITED.into()),
        Err(error) => Err(error.into()),
    }
}

/// Encodes Consul's `IssuedCert`.
pub(crate) fn issued_cert(leaf: &SignedLeaf) -> GoValue {
    let uri = &leaf.uri;
    let subject = match SpiffeId::parse(uri) {
        Some(SpiffeId::Service(id)) => go! { "Service": id.name, "ServiceURI": uri },
        Some(SpiffeId::MeshGateway(_)) => go! { "Kind": "mesh-gateway", "KindURI": uri },
        _ => go! { "Agent": uri.rsplit('/').next(), "AgentURI": uri },
    };
    subject.merged(go! {
        "SerialNumber": &leaf.serial_hex,
        "CertPEM": &leaf.chain_pem,
        "ValidAfter": leaf.not_before,
        "ValidBefore": leaf.not_after,
        "CreateIndex": leaf.index,
        "ModifyIndex": leaf.index,
    })
}

pub(super) async fn configuration(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let stored = call.read_now(&query::CaConfigurationGet).await?.result.into_value();
    Ok(Reply::value(ca_configuration(stored.ok_or(NOT_INITIALIZED)?)))
}

pub(super) async fn configure(call: &Call) -> Result<Reply, Error> {
    require_connect(&call.agent)?;
    let body = read_struct(call.body().field("Config"), |fields| {
        fields.ignore(&["ClusterID"]);
        CaConfigurationBody::read(fields)
    })?;
    body.apply(call.cluster(), &call.caller).await?;
    Ok(Reply::value(GoValue::Nil))
}
