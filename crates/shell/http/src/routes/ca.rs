//! The Connect CA's roots and configuration.

use http::Method;
use model::{
    Str,
    connect::{CaRoot, CaRoots, CaSettings},
};
use serde_json::Value;
use server::{RpcQuery, SetCa, SetVaultCa};
use state::query;

use crate::{
    call::{Call, read::ReadResult},
    error::HttpError,
    request::decode::DECODE_FAILED,
    response::{cached::CacheStatus, reply::Reply},
    shape::ca_configuration::{BUILT_IN, VAULT, ca_configuration},
};

/// The request body of `PUT /v1/connect/ca/configuration`.
struct ConfigurationBody {
    provider: Str,
    config: Value,
    state: Value,
    without_cross_signing: bool,
    /// The check-and-set index; 0 writes unconditionally.
    modify_index: u64,
}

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
    let body = call.decode_body(DECODE_FAILED, |fields| {
        fields.ignore(&["CreateIndex"]);
        let value = |taken: Option<(String, &Value)>| taken.map(|(_, value)| value.clone());
        ConfigurationBody {
            provider: fields.text("Provider"),
            config: value(fields.take("Config")).unwrap_or_default(),
            state: value(fields.take("State")).unwrap_or_default(),
            without_cross_signing: fields.flag("ForceWithoutCrossSigning").unwrap_or_default(),
            modify_index: fields.number("ModifyIndex"),
        }
    })?;
    let uses_vault = &*body.provider == VAULT;
    if !uses_vault && &*body.provider != BUILT_IN {
        let text = format!(
            "could not initialize provider: unknown CA provider {:?}; use \"{BUILT_IN}\" or \"{VAULT}\"",
            body.provider
        );
        return Err(HttpError::internal(text));
    }
    if body.state.as_object().is_some_and(|state| !state.is_empty()) {
        let text =
            "Provider State is read-only. It must be omitted or identical to the current value";
        return Err(HttpError::bad_request(text));
    }
    let settings = CaSettings::read_for_provider("Config", &body.config, uses_vault)
        .map_err(|error| HttpError::internal(format!("error configuring provider: {error}")))?;
    let request = SetCa {
        settings,
        without_cross_signing: body.without_cross_signing,
        index: (body.modify_index != 0).then_some(body.modify_index),
    };
    if uses_vault {
        call.operate(SetVaultCa(request)).await?;
    } else {
        call.operate(request).await?;
    }
    Ok(Reply::empty_ok())
}

pub(super) fn require_connect(call: &Call) -> Result<(), HttpError> {
    if call.api.agent().startup_config().connect.enabled {
        return Ok(());
    }
    Err(HttpError::internal("Connect must be enabled in order to use this endpoint"))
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
