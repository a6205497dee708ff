//! Writes and deletes prepared queries. A query bound to a session is deleted with it.

use model::{PreparedQuery, Session, Tenancy, acl::is_uuid};

use super::{tenancy, transaction::Transaction};
use crate::{
    Key, Refusal, Reply, Store,
    keys::{QueryKeys, queries_of_session, query_key, query_of_session_index},
};

pub(super) fn put(
    tx: &mut Transaction<'_>,
    query: &PreparedQuery,
    create: bool,
) -> Result<Reply, Refusal> {
    let tenancy = Tenancy::of_partition(&query.partition);
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let keys = QueryKeys::of(query);
    if !create && tx.store.prepared_queries.get(&keys.own).is_none() {
        return Err(Refusal::UnknownPreparedQuery(query.id.clone()));
    }
    refuse_taken_query_name(tx.store, query, &keys)?;
    let is_there = || tx.store.session(&tenancy, &query.session).is_some();
    if !query.session.is_empty() && !is_there() {
        return Err(Refusal::UnknownSession(query.session.clone()));
    }
    put_prepared_query(tx, query);
    Ok(Reply::Done)
}

/// Rejects a name that would shadow another query's name or ID.
fn refuse_taken_query_name(
    store: &Store,
    query: &PreparedQuery,
    keys: &QueryKeys,
) -> Result<(), Refusal> {
    let PreparedQuery { id, name, partition, .. } = query;
    let refused = |text: String| Err(Refusal::PreparedQuery(text));
    let is_other = |owner: &model::Str| !owner.eq_ignore_ascii_case(id);
    if let Some(key) = &keys.by_name
        && store.prepared_query_names.get(key).is_some_and(|owner| is_other(owner))
    {
        return refused(format!("name '{name}' aliases an existing query name"));
    }
    if let Some(key) = &keys.template
        && store.prepared_query_templates.get(key).is_some_and(|owner| is_other(owner))
    {
        return refused("a query template with an empty name already exists".to_owned());
    }
    if is_uuid(name) && store.prepared_queries.get(&query_key(partition, name)).is_some() {
        return refused(format!("name '{name}' aliases an existing query ID"));
    }
    Ok(())
}

/// Writes a query and its index rows without checking for conflicts.
pub(super) fn put_prepared_query(tx: &mut Transaction<'_>, query: &PreparedQuery) {
    let keys = QueryKeys::of(query);
    let own = keys.own.clone();
    let written = tx.put_row(|store| &mut store.prepared_queries, own, query.clone());
    let Some(written) = written else { return };
    if let Some(before) = &written.before {
        remove_query_indexes(tx, &QueryKeys::of(before));
    }
    if let Some(key) = keys.by_name {
        tx.put(|store| &mut store.prepared_query_names, key, query.id.clone());
    }
    if let Some(key) = keys.template {
        tx.put(|store| &mut store.prepared_query_templates, key, query.id.clone());
    }
    if let Some(key) = keys.of_session {
        tx.put(|store| &mut store.prepared_queries_by_session, key, ());
    }
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    partition: &str,
    id: &model::Str,
) -> Result<Reply, Refusal> {
    match remove_prepared_query(tx, &query_key(partition, id)) {
        true => Ok(Reply::Done),
        false => Err(Refusal::UnknownPreparedQuery(id.clone())),
    }
}

/// Removes a query and its index rows. Returns `true` if it existed.
pub(super) fn remove_prepared_query(tx: &mut Transaction<'_>, key: &Key) -> bool {
    let removed = tx.remove(|store| &mut store.prepared_queries, key);
    if let Some(query) = &removed {
        remove_query_indexes(tx, &QueryKeys::of(query));
    }
    removed.is_some()
}

fn remove_query_indexes(tx: &mut Transaction<'_>, keys: &QueryKeys) {
    if let Some(key) = &keys.by_name {
        tx.remove(|store| &mut store.prepared_query_names, key);
    }
    if let Some(key) = &keys.template {
        tx.remove(|store| &mut store.prepared_query_templates, key);
    }
    if let Some(key) = &keys.of_session {
        tx.remove(|store| &mut store.prepared_queries_by_session, key);
    }
}

pub(super) fn end_queries_of_session(tx: &mut Transaction<'_>, session: &Session) {
    let of_session = queries_of_session(session);
    let rows = tx.store.prepared_queries_by_session.range(&of_session);
    let bound: Vec<Key> = rows.filter_map(|(key, _)| query_of_session_index(key)).collect();
    for key in &bound {
        remove_prepared_query(tx, key);
    }
}
