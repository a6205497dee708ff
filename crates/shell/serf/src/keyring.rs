//! Keyring operations: sending them to the pool or to single members, and applying those that
//! arrive.
//!
//! Gossip does not authenticate its senders. A member whose keys the servers manage therefore
//! refuses every change, and lists its keys without revealing them.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use gossip::{IncomingQuery, KeyOperation, KeyReport, KeyResponse, QueryError, QueryOptions};
use model::{Keyring, Str, keyring::MAX_KEYS};
use tokio::sync::mpsc;
use tracing::info;

use crate::shared::Shared;

/// Maximum wait for the responses to a query that goes straight to its targets.
const DIRECT_TIMEOUT: Duration = Duration::from_millis(700);
/// Number of times that [`send`] sends a member the same change.
const MAX_ATTEMPTS: usize = 2;

type Targets = BTreeMap<Str, SocketAddr>;
/// Each member's response. It may hold keys.
type Responses = BTreeMap<Str, Option<Vec<u8>>>;

async fn broadcast(
    shared: &Shared,
    operation: &KeyOperation,
    relay_factor: u8,
    limit: Duration,
) -> Result<Responses, QueryError> {
    let (name, payload) = operation.to_query();
    let options = QueryOptions { relay_factor, wants_ack: false };
    let result = shared.query(|pool, now| pool.query(name, payload, options, now), limit).await?;
    let mut responses = result.responses.expose().clone();
    let known = shared.keyring();
    responses.values_mut().flatten().for_each(|payload| KeyResponse::reveal(payload, &known));
    Ok(responses)
}

pub(crate) async fn run(
    shared: &Shared,
    operation: KeyOperation,
    relay_factor: u8,
) -> Result<KeyReport, QueryError> {
    let _permit = shared.keyring_permit.acquire().await;
    // A member without the new primary key could no longer read the others' messages. Without
    // encryption there is nothing to check, and the members' own error is the more useful one.
    if let KeyOperation::Use(key) = &operation
        && shared.envelope().cipher.is_some()
    {
        let listed = broadcast(shared, &KeyOperation::List, relay_factor, Duration::MAX).await?;
        let report = KeyReport::requiring(key, &listed);
        if report.error().is_some() {
            return Ok(report);
        }
    }
    Ok(KeyReport::new(&broadcast(shared, &operation, relay_factor, Duration::MAX).await?))
}

/// Lists the members' keys. Gossip may miss a member, so the query is sent again if it is still
/// incomplete after a third of `limit`.
pub(crate) async fn list(shared: &Shared, limit: Duration) -> Result<KeyReport, QueryError> {
    let listing = KeyOperation::List;
    let ask = |limit| broadcast(shared, &listing, 0, limit);
    let mut first = Box::pin(ask(limit));
    if let Ok(responses) = tokio::time::timeout(limit / 3, &mut first).await {
        return Ok(KeyReport::new(&responses?));
    }
    let (first, second) = tokio::join!(first, ask(limit - limit / 3));
    let mut responses = first?;
    responses.extend(second.into_iter().flatten().filter(|it| it.1.is_some()));
    Ok(KeyReport::new(&responses))
}

async fn ask_directly(shared: &Shared, operation: &KeyOperation, targets: &Targets) -> Responses {
    let (name, payload) = operation.to_query();
    let query =
        shared.query(|pool, now| pool.query_directly(name, payload, targets, now), DIRECT_TIMEOUT);
    query.await.map(|result| result.responses.expose().clone()).unwrap_or_default()
}

/// Alternates between listing the targets' keys and sending each target its next change.
pub(crate) async fn send(shared: &Shared, goal: &Keyring, mut targets: Targets) -> BTreeSet<Str> {
    let mut confirmed = BTreeSet::new();
    let Some(primary) = goal.keys().first() else { return confirmed };
    let mut last_changes: BTreeMap<Str, (KeyOperation, usize)> = BTreeMap::new();
    for _ in 0..2 * MAX_KEYS + 2 {
        if targets.is_empty() {
            break;
        }
        let listed = ask_directly(shared, &KeyOperation::List, &targets).await;
        let mut batches: Vec<(KeyOperation, Targets)> = Vec::new();
        for (name, address) in std::mem::take(&mut targets) {
            let response = listed.get(&name).and_then(|it| KeyResponse::decode(it.as_ref()?).ok());
            let change = match response {
                Some(response) if !response.succeeded => continue,
                Some(response) => response.step_towards(goal),
                // The member may still encrypt with a key that this one has retired.
                None => Some(KeyOperation::Use(primary.clone())),
            };
            let Some(change) = change else {
                confirmed.insert(name);
                continue;
            };
            // Give up on a member that keeps needing the same change.
            let last = last_changes.get(&name).filter(|(last, _)| *last == change);
            let attempts = last.map_or(1, |(_, attempts)| attempts + 1);
            if attempts > MAX_ATTEMPTS {
                continue;
            }
            last_changes.insert(name.clone(), (change.clone(), attempts));
            targets.insert(name.clone(), address);
            match batches.iter_mut().find(|(operation, _)| *operation == change) {
                Some((_, batch)) => batch.extend([(name, address)]),
                None => batches.push((change, Targets::from([(name, address)]))),
            }
        }
        for (change, batch) in &batches {
            ask_directly(shared, change, batch).await;
        }
    }
    confirmed
}

pub(crate) async fn manage(shared: &Shared, keys: Keyring) -> Result<(), String> {
    let mut is_saved = shared.is_keyring_saved.lock().await;
    shared.is_managed.store(!keys.keys().is_empty(), Ordering::Release);
    let is_new = keys != shared.keyring();
    if keys.keys().is_empty() || (!is_new && *is_saved) {
        return Ok(());
    }
    if is_new {
        shared.set_keyring(keys.clone());
        info!(keys = keys.keys().len(), "serf: installed the servers' keyring");
    }
    let saved = save(shared, keys).await;
    *is_saved = saved.is_ok();
    saved
}

/// Applies key queries in order. Consul sends no other queries that need a response.
pub(crate) async fn serve(shared: Arc<Shared>, mut queries: mpsc::Receiver<IncomingQuery>) {
    while let Some(mut query) = queries.recv().await {
        let response = apply(&shared, &query).await.unwrap_or_else(KeyResponse::failure);
        if shared.is_managed.load(Ordering::Acquire) {
            query.forbid_relays();
        }
        if let Err(error) = shared.update(|pool, _| pool.respond(&query, response.encode())) {
            shared.warnings.warn(format_args!("failed to respond to {}: {error}", query.name));
        }
    }
}

async fn apply(shared: &Shared, query: &IncomingQuery) -> Result<KeyResponse, String> {
    if shared.options.key_source.is_some() {
        return Err("this member uses the keys of its LAN pool; change them there".to_owned());
    }
    let operation = KeyOperation::from_query(&query.name, query.payload.expose())?;
    let _unchanged = shared.is_keyring_saved.lock().await;
    let old = shared.keyring();
    if shared.is_managed.load(Ordering::Acquire) {
        if operation == KeyOperation::List {
            return Ok(KeyResponse::concealing(&old, shared.options.verify_outgoing));
        }
        return Err("the servers manage this agent's keys; run consul keyring on one".to_owned());
    }
    let new = operation.apply(&old)?;
    if new != old {
        save(shared, new.clone()).await?;
        shared.set_keyring(new.clone());
        info!("serf: changed the keyring in response to {}", query.name);
    }
    Ok(KeyResponse::success(&operation, &new))
}

async fn save(shared: &Shared, keyring: Keyring) -> Result<(), String> {
    let Some(store) = shared.options.keyring_store.clone() else { return Ok(()) };
    let saved = shared.tasks.spawn_blocking(move || store.save(&keyring)).await;
    let saved = saved.map_err(std::io::Error::other).flatten();
    saved.map_err(|error| format!("failed to write the keyring file: {error}"))
}
