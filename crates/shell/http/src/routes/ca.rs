//! The Connect CA's roots and configuration.

use http::Method;
use model::connect::{CaRoot, CaRoots};
use server::RpcQuery;
use state::query;

use crate::{
    call::{Call, read::ReadResult},
    error::HttpError,
    mesh_logic::{self, CaConfigurationBody},
    request::decode::DECODE_FAILED,
    response::{cached::CacheStatus, reply::Reply},
    shape::ca_configuration::ca_configuration,
};

/// `/v1/connect/ca/roots`
pub(super) async fn roots(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    roots_reply(&call, call.read(&query::CaRootsGet).await?)
}

/// `/v1/agent/connect/ca/roots`: always served from the local store.
pub(super) async fn agent_roots(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    call.cluster().keep_cached(&call.caller, query::CaRootsGet.erased());
    let mut read = call.query(&query::CaRootsGet, call.read_options()?.stale()).await?;
    let age = u64::try_from(read.meta.last_contact / 1_000).unwrap_or(u64::MAX);
    read.meta.cached = Some(CacheStatus::Hit(age));
    roots_reply(&call, read)
}

/// `/v1/connect/ca/configuration`
pub(super) async fn configuration(call: Call) -> Result<Reply, HttpError> {
    require_connect(&call)?;
    if call.method == Method::PUT {
        return configure(&call).await;
    }
    let (stored, _) = call.read_non_blocking(&query::CaConfigurationGet).await?.into_parts();
    call.json(&ca_configuration(stored.unwrap_or_default()))
}

async fn configure(call: &Call) -> Result<Reply, HttpError> {
    call.require_datacenter()?;
    let body = call.decode_body(DECODE_FAILED, CaConfigurationBody::read)?;
    body.apply(call.cluster(), &call.caller).await?;
    Ok(Reply::empty_ok())
}

pub(super) fn require_connect(call: &Call) -> Result<(), HttpError> {
    mesh_logic::require_connect(call.api.agent())
}

fn roots_reply(call: &Call, read: ReadResult<Option<CaRoots>>) -> Result<Reply, HttpError> {
    let (roots, meta) = read.into_parts();
    let empty = || CaRoots {
        active_root_id: String::new(),
        trust_domain: String::new(),
        roots: Vec::new(),
    };
    let roots: CaRoots = roots.unwrap_or_else(empty);
    if call.flag_param("pem")? {
        let pems = |root: CaRoot| [vec![root.root_cert], root.intermediate_certs].concat();
        return Ok(Reply::pem(roots.roots.into_iter().flat_map(pems).collect()));
    }
    Ok(call.json(&roots)?.with_meta(&meta))
}
