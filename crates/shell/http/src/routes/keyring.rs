//! `/v1/operator/keyring`: gossip encryption keys.

use agent::{AgentAction, KeyChange, Pool};
use http::Method;
use syntax::strconv::quote;

use crate::{
    call::Call,
    error::HttpError,
    response::reply::Reply,
    shape::keyring::{PoolKeys, check_pool_errors},
};

/// Maximum value of `?relay-factor`.
const MAX_RELAY_FACTOR: i64 = 5;

/// Lists (`GET`), installs (`POST`), activates (`PUT`) or removes (`DELETE`) keys.
pub(super) async fn keyring(call: Call) -> Result<Reply, HttpError> {
    match call.method {
        Method::POST => apply_change(&call, KeyChange::Install),
        Method::PUT => apply_change(&call, KeyChange::Use),
        Method::DELETE => apply_change(&call, KeyChange::Remove),
        _ => list(&call),
    }
}

fn list(call: &Call) -> Result<Reply, HttpError> {
    validate_relay_factor(call.params.get("relay-factor"))?;
    let is_local = parse_local_only(call)?;
    call.authorize(AgentAction::ReadKeyring)?;
    let node = call.api.agent().local().node();
    let mut pools = call.api.agent().keyrings().list().to_vec();
    pools.retain(|(pool, _)| !is_local || *pool == Pool::Lan);
    check_pool_errors(pools.iter().map(|(pool, keys)| (*pool, keys.as_ref().err())), node)?;
    let to_response = |(pool, keys): (Pool, Result<Vec<_>, _>)| {
        PoolKeys::new(pool, &node.datacenter, &keys.unwrap_or_default())
    };
    call.json(&pools.into_iter().map(to_response).collect::<Vec<_>>())
}

fn apply_change(call: &Call, change: KeyChange) -> Result<Reply, HttpError> {
    let key = call.decode_body("Request decode failed: ", |fields| {
        fields.ignore(&["Token", "RelayFactor", "LocalOnly"]);
        fields.text("Key")
    })?;
    validate_relay_factor(call.params.get("relay-factor"))?;
    parse_local_only(call)?;
    call.authorize(AgentAction::WriteKeyring)?;
    let outcome = call.api.agent().keyrings().apply_change(change, &key);
    let failed = outcome.iter().map(|(pool, outcome)| (*pool, outcome.as_ref().err()));
    check_pool_errors(failed, call.api.agent().local().node())?;
    Ok(Reply::empty_ok())
}

/// Validates `?relay-factor`, which has no effect in a single-member cluster.
fn validate_relay_factor(text: &str) -> Result<(), HttpError> {
    if text.is_empty() {
        return Ok(());
    }
    let relays: i64 = text.parse().map_err(|_| {
        let cause = format!("strconv.Atoi: parsing {}: invalid syntax", quote(text));
        HttpError::bad_request(format!("Error parsing relay factor: {cause}"))
    })?;
    match relays {
        0..=MAX_RELAY_FACTOR => Ok(()),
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
