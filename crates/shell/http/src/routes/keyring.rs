//! `/v1/operator/keyring`: gossip encryption keys.

use agent::{Act, KeyChange, Pool};
use http::Method;
use syntax::strconv::quote;

use crate::{
    call::Call,
    error::Failure,
    response::reply::Reply,
    shape::keyring::{PoolKeys, failure},
};

/// Maximum value of `?relay-factor`.
const MOST_RELAYS: i64 = 5;

/// Lists (`GET`), installs (`POST`), activates (`PUT`) or removes (`DELETE`) keys.
pub(super) async fn keyring(call: Call) -> Result<Reply, Failure> {
    match call.method {
        Method::POST => change(&call, KeyChange::Install),
        Method::PUT => change(&call, KeyChange::Use),
        Method::DELETE => change(&call, KeyChange::Remove),
        _ => list(&call),
    }
}

fn list(call: &Call) -> Result<Reply, Failure> {
    check_relays(call.params.get("relay-factor"))?;
    let is_local = local_only(call)?;
    call.permit(Act::SeeKeys)?;
    let node = call.api.agent().local().node();
    let mut pools = call.api.agent().keyrings().list().to_vec();
    pools.retain(|(pool, _)| !is_local || *pool == Pool::Lan);
    failure(pools.iter().map(|(pool, keys)| (*pool, keys.as_ref().err())), node)?;
    let shown = |(pool, keys): (Pool, Result<Vec<_>, _>)| {
        PoolKeys::new(pool, &node.datacenter, &keys.unwrap_or_default())
    };
    call.json(&pools.into_iter().map(shown).collect::<Vec<_>>())
}

fn change(call: &Call, change: KeyChange) -> Result<Reply, Failure> {
    let key = call.decode("Request decode failed: ", |fields| {
        fields.ignore(&["Token", "RelayFactor", "LocalOnly"]);
        fields.text("Key")
    })?;
    check_relays(call.params.get("relay-factor"))?;
    local_only(call)?;
    call.permit(Act::ChangeKeys)?;
    let done = call.api.agent().keyrings().change(change, &key);
    let failed = done.iter().map(|(pool, done)| (*pool, done.as_ref().err()));
    failure(failed, call.api.agent().local().node())?;
    Ok(Reply::done())
}

/// Validates `?relay-factor`, which has no effect in a single-member cluster.
fn check_relays(text: &str) -> Result<(), Failure> {
    if text.is_empty() {
        return Ok(());
    }
    let relays: i64 = text.parse().map_err(|_| {
        let cause = format!("strconv.Atoi: parsing {}: invalid syntax", quote(text));
        Failure::bad_request(format!("Error parsing relay factor: {cause}"))
    })?;
    match relays {
        0..=MOST_RELAYS => Ok(()),
        _ => {
            Err(Failure::bad_request("Invalid relay-factor: Relay factor must be in range: [0, 5]"))
        }
    }
}

/// Parses `?local-only`, which excludes the WAN pool.
fn local_only(call: &Call) -> Result<bool, Failure> {
    let text = call.params.get("local-only");
    if text.is_empty() {
        return Ok(false);
    }
    let is_local = call.switch("local-only").ok_or_else(|| {
        let cause = format!("strconv.ParseBool: parsing {}: invalid syntax", quote(text));
        Failure::bad_request(format!("Error parsing local-only: {cause}"))
    })?;
    if is_local && call.method != Method::GET {
        let text = "Invalid use of local-only: local-only can only be set for list requests";
        return Err(Failure::bad_request(text));
    }
    Ok(is_local)
}
