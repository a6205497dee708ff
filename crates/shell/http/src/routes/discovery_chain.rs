//! `/v1/discovery-chain/NAME`: a service's compiled discovery chain. `POST` accepts overrides.

use std::collections::BTreeMap;

use http::Method;
use model::mesh::discovery_chain::{ChainError, ChainRequest, Overrides, ServiceId};

use super::ca::require_connect;
use crate::{call::Call, error::HttpError, response::reply::Reply};

const DECODE_FAILED: &str = "Request decoding failed: ";

/// `GET`, `POST /v1/discovery-chain/NAME?compile-dc=`
pub(super) async fn chain(call: Call) -> Result<Reply, HttpError> {
    let name = call.required_suffix("Missing chain name")?;
    let overrides = match call.method {
        Method::POST => call.decode_body(DECODE_FAILED, |fields| {
            let overrides = Overrides::read(fields);
            // Consul ignores unknown fields in this request body.
            fields.ignore_remaining();
            overrides
        })?,
        _ => Overrides::default(),
    };
    overrides.validate().map_err(HttpError::bad_request)?;
    require_connect(&call)?;
    let datacenter = match call.params.get("compile-dc") {
        "" => call.datacenter().clone(),
        other => other.into(),
    };
    let service = ServiceId { tenancy: call.tenancy()?, name: name.into() };
    let query = ChainRequest { service, datacenter, overrides };
    let (chain, meta) = call.read_cacheable(&query).await?.into_parts();
    let chain = chain.map_err(|problem: ChainError| HttpError::internal(problem.to_string()))?;
    Ok(call.json(&BTreeMap::from([("Chain", chain)]))?.with_meta(&meta))
}
