//! Keyring operations: sending them to the pool, and applying those that arrive.

use std::{sync::Arc, time::Duration};

use gossip::{IncomingQuery, KeyOperation, KeyReport, KeyResponse, QueryError, QueryOptions};
use tokio::sync::mpsc;
use tracing::info;

use crate::shared::Shared;

pub(crate) async fn run(
    shared: &Shared,
    operation: KeyOperation,
    relay_factor: u8,
) -> Result<KeyReport, QueryError> {
    let _permit = shared.keyring_permit.acquire().await;
    let ask = |operation: &KeyOperation| {
        let (name, payload) = operation.to_query();
        shared.query(name, payload, QueryOptions { relay_factor, wants_ack: false }, Duration::MAX)
    };
    // A member without the new primary key could no longer read the others' messages. Without
    // encryption there is nothing to check, and the members' own error is the more useful one.
    if let KeyOperation::Use(key) = &operation
        && shared.envelope().cipher.is_some()
    {
        let report = KeyReport::requiring(key, ask(&KeyOperation::List).await?.responses.expose());
        if report.error().is_some() {
            return Ok(report);
        }
    }
    Ok(KeyReport::new(ask(&operation).await?.responses.expose()))
}

/// Lists the members' keys. Gossip may miss a member, so the query is sent again if it is still
/// incomplete after a third of `limit`.
pub(crate) async fn list(shared: &Shared, limit: Duration) -> Result<KeyReport, QueryError> {
    let ask = |limit| {
        let (name, payload) = KeyOperation::List.to_query();
        shared.query(name, payload, QueryOptions { relay_factor: 0, wants_ack: false }, limit)
    };
    let mut first = Box::pin(ask(limit));
    if let Ok(result) = tokio::time::timeout(limit / 3, &mut first).await {
        return Ok(KeyReport::new(result?.responses.expose()));
    }
    let (first, second) = tokio::join!(first, ask(limit - limit / 3));
    let mut responses = first?.responses.expose().clone();
    if let Ok(second) = second {
        responses.extend(second.responses.expose().clone().into_iter().filter(|it| it.1.is_some()));
    }
    Ok(KeyReport::new(&responses))
}

/// Applies key queries in order. Consul sends no other queries that need a response.
pub(crate) async fn serve(shared: Arc<Shared>, mut queries: mpsc::Receiver<IncomingQuery>) {
    while let Some(query) = queries.recv().await {
        let response = apply(&shared, &query).await.unwrap_or_else(KeyResponse::failure);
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
    let old = shared.envelope().cipher.as_ref().map(|c| c.keyring.clone()).unwrap_or_default();
    let new = operation.apply(&old)?;
    if new != old {
        if let Some(store) = shared.options.keyring_store.clone() {
            let keyring = new.clone();
            let saved = shared.tasks.spawn_blocking(move || store.save(&keyring)).await;
            let saved = saved.map_err(std::io::Error::other).flatten();
            saved.map_err(|error| format!("failed to write the keyring file: {error}"))?;
        }
        shared.set_keyring(new.clone());
        info!("serf: changed the keyring in response to {}", query.name);
    }
    Ok(KeyResponse::success(&operation, &new))
}
