//! `/v1/operator/keyring`: gossip encryption keys.

use std::collections::BTreeMap;

use agent::{AgentAction, KeyOperation, KeyReport};
use http::Method;
use model::{
    GossipKey,
    keyring::KeyError,
    member::{Member, MemberStatus, tag},
};
use syntax::strconv::quote;

use crate::{
    call::Call,
    error::HttpError,
    response::reply::Reply,
    shape::keyring::{Pool, PoolKeys, pool_error},
};

/// Maximum value of `?relay-factor`.
const MAX_RELAY_FACTOR: u8 = 5;
const ALL_POOLS: &[Pool] = &[Pool::Wan, Pool::Lan];
const OTHER_DATACENTERS: &str = "keyring operations cover only this datacenter; repeat each step \
    in the other datacenters of the WAN pool before the next one";

/// Lists (`GET`), installs (`POST`), activates (`PUT`) or removes (`DELETE`) keys on all members.
pub(super) async fn keyring(call: Call) -> Result<Reply, HttpError> {
    let reply = match call.method {
        Method::POST => apply_change(&call, KeyOperation::Install).await,
        Method::PUT => apply_change(&call, KeyOperation::Use).await,
        Method::DELETE => apply_change(&call, KeyOperation::Remove).await,
        _ => list(&call).await,
    }?;
    let reply = match agent::skipped_members_warning(call.api.agent()) {
        Some(warning) => reply.with_warning(&warning),
        None => reply,
    };
    let is_remote = |member: &Member| {
        member.status != MemberStatus::Left
            && member.tags.get(tag::DATACENTER) != Some(call.datacenter())
    };
    Ok(if call.api.agent().wan_pool().other_members().iter().any(is_remote) {
        reply.with_warning(OTHER_DATACENTERS)
    } else {
        reply
    })
}

async fn list(call: &Call) -> Result<Reply, HttpError> {
    let relay_factor = parse_relay_factor(call.params.get("relay-factor"))?;
    let pools = if parse_local_only(call)? { &[Pool::Lan] } else { ALL_POOLS };
    call.authorize(AgentAction::ReadKeyring)?;
    let report = run(call, pools, KeyOperation::List, relay_factor).await?;
    let rows = pools.iter().map(|pool| PoolKeys::new(*pool, call.datacenter(), &report));
    call.json(&rows.collect::<Vec<_>>())
}

async fn apply_change(
    call: &Call,
    operation: fn(GossipKey) -> KeyOperation,
) -> Result<Reply, HttpError> {
    let key = call.decode_body("Request decode failed: ", |fields| {
        fields.ignore(&["Token", "RelayFactor", "LocalOnly"]);
        fields.text("Key")
    })?;
    let relay_factor = parse_relay_factor(call.params.get("relay-factor"))?;
    parse_local_only(call)?;
    call.authorize(AgentAction::WriteKeyring)?;
    let key = GossipKey::parse(&key).map_err(|error| invalid_key(call, error))?;
    run(call, ALL_POOLS, operation(key), relay_factor).await?;
    Ok(Reply::empty_ok())
}

/// Fails unless every living member reports success.
async fn run(
    call: &Call,
    pools: &[Pool],
    operation: KeyOperation,
    relay_factor: u8,
) -> Result<KeyReport, HttpError> {
    let report = agent::run_key_operation(call.api.agent(), &call.caller, operation, relay_factor);
    let report = report.await.map_err(HttpError::internal)?;
    match report.error() {
        Some(summary) => Err(pool_error(pools, call.datacenter(), &summary, &report.messages)),
        None => Ok(report),
    }
}

/// Reports a key that is not sent to the pool. In Consul, the members check a key's size, so that
/// error names this agent.
fn invalid_key(call: &Call, error: KeyError) -> HttpError {
    let (summary, messages) = match error {
        KeyError::InvalidBase64(_) => (error.to_string(), BTreeMap::new()),
        _ => {
            let message = (call.api.agent().local().node().node.clone().into(), error.to_string());
            ("1/1 nodes reported failure".to_owned(), [message].into())
        }
    };
    pool_error(ALL_POOLS, call.datacenter(), &summary, &messages)
}

/// Parses `?relay-factor`: the number of other members through which each response is repeated.
fn parse_relay_factor(text: &str) -> Result<u8, HttpError> {
    if text.is_empty() {
        return Ok(0);
    }
    let relays: i64 = text.parse().map_err(|_| {
        let cause = format!("strconv.Atoi: parsing {}: invalid syntax", quote(text));
        HttpError::bad_request(format!("Error parsing relay factor: {cause}"))
    })?;
    match u8::try_from(relays) {
        Ok(relays @ 0..=MAX_RELAY_FACTOR) => Ok(relays),
        _ => Err(HttpError::bad_request(
            "Invalid relay-factor: Relay factor must be in range: [0, 5]",
        )),
    }
}

/// Parses `?local-only`, which excludes the WAN pool.
fn parse_local_only(call: &Call) -> Result<bool, HttpError> {
    let text = call.params.get("local-only");
    if text.is_empty() {
        return Ok(false);
    }
    let is_local = call.bool_param("local-only").ok_or_else(|| {
        let cause = format!("strconv.ParseBool: parsing {}: invalid syntax", quote(text));
        HttpError::bad_request(format!("Error parsing local-only: {cause}"))
    })?;
    if is_local && call.method != Method::GET {
        let text = "Invalid use of local-only: local-only can only be set for list requests";
        return Err(HttpError::bad_request(text));
    }
    Ok(is_local)
}
