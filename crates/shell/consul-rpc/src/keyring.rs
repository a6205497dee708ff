//! `Internal.KeyringOperation`: the gossip keys of all members.

use agent::{AgentAction, KeyOperation};
use consul_format::{GoValue, go};
use http_api::operator_logic::{Pool, PoolKeys};
use model::GossipKey;

use crate::{
    call::Call,
    error::Error,
    method::{Method, methods},
    reply::Reply,
};

const MAX_RELAY_FACTOR: u8 = 5;

pub(crate) const METHODS: &[Method] = methods! { Method:
    Read "Internal.KeyringOperation" => operate,
};

async fn operate(call: &Call) -> Result<Reply, Error> {
    let body = call.body();
    let name = body.text("Operation");
    let action = if name == "list" { AgentAction::ReadKeyring } else { AgentAction::WriteKeyring };
    call.agent.authorize(&call.caller, action)?;
    let key = || GossipKey::parse(body.text("Key")).map_err(|error| error.to_string());
    let operation = match name {
        "list" => KeyOperation::List,
        "install" => KeyOperation::Install(key()?),
        "use" => KeyOperation::Use(key()?),
        "remove" => KeyOperation::Remove(key()?),
        _ => return Err("unknown keyring operation; use list, install, use or remove".into()),
    };
    let Ok(relay_factor @ 0..=MAX_RELAY_FACTOR) = u8::try_from(body.unsigned("RelayFactor")) else {
        return Err("Relay factor must be in range: [0, 5]".into());
    };
    let report =
        agent::run_key_operation(&call.agent, &call.caller, operation, relay_factor).await?;
    let pools: &[Pool] =
        if body.flag("LocalOnly") { &[Pool::Lan] } else { &[Pool::Wan, Pool::Lan] };
    let responses = pools.iter().map(|pool| {
        GoValue::of(&PoolKeys::new(*pool, call.datacenter(), &report)).with("Error", report.error())
    });
    Ok(Reply::value(go! { "Responses": GoValue::list(responses) }))
}
