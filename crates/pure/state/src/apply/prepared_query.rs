//! Writes and deletes prepared queries. A query bound to a session is deleted with it.

use model::{PreparedQuery, Session, Tenancy, acl::is_uuid};

use super::{tenancy, transaction::Transaction};
use crate::{
    ApplyError, Key, Reply, Store,
    keys::{QueryKeys, query_key, query_key_from_session_index, session_queries_prefix},
};

pub(super) fn put(
    tx: &mut Transaction<'_>,
    query: &PreparedQuery,
    create: bool,
) -> Result<Reply, ApplyError> {
    let tenancy = Tenancy::of_partition(&query.partition);
    tenancy::require_tenancy(tx.store, &tenancy)?;
    let keys = QueryKeys::of(query);
    if !create && tx.store.prepared_queries.get(&keys.primary).is_none() {
        return Err(ApplyError::UnknownPreparedQuery(query.id.clone()));
    }
    ensure_query_name_available(tx.store, query, &keys)?;
    let session_exists = || tx.store.session(&tenancy, &query.session).is_some();
    if !query.session.is_empty() && !session_exists() {
        return Err(ApplyError::UnknownSession(query.session.clone()));
    }
    put_prepared_query(tx, query);
    Ok(Reply::Done)
}

/// Rejects a name that would shadow another query's name or ID.
fn ensure_query_name_available(
    store: &Store,
    query: &PreparedQuery,
    keys: &QueryKeys,
) -> Result<(), ApplyError> {
    let PreparedQuery { id, name, partition, .. } = query;
    let reject = |text: String| Err(ApplyError::PreparedQuery(text));
    let is_other = |owner: &model::Str| !owner.eq_ignore_ascii_case(id);
    if let Some(key) = &keys.by_name
        && store.prepared_query_names.get(key).is_some_and(|owner| is_other(owner))
    {
        return reject(format!("name '{name}' aliases an existing query name"));
    }
    if let Some(key) = &keys.template
        && store.prepared_query_templates.get(key).is_some_and(|owner| is_other(owner))
    {
        return reject("a query template with an empty name already exists".to_owned());
    }
    if is_uuid(name) && store.prepared_queries.get(&query_key(partition, name)).is_some() {
        return reject(format!("name '{name}' aliases an existing query ID"));
    }
    Ok(())
}

/// Writes a prepared query and its secondary index entries, without checking for name conflicts.
pub(super) fn put_prepared_query(tx: &mut Transaction<'_>, query: &PreparedQuery) {
    let keys = QueryKeys::of(query);
    let primary = keys.primary.clone();
    let written = tx.put_row(|store| &mut store.prepared_queries, primary, query.clone());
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
    if let Some(key) = keys.by_session {
        tx.put(|store| &mut store.prepared_queries_by_session, key, ());
    }
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    partition: &str,
    id: &model::Str,
) -> Result<Reply, ApplyError> {
    if remove_prepared_query(tx, &query_key(partition, id)) {
        Ok(Reply::Done)
    } else {
        Err(ApplyError::UnknownPreparedQuery(id.clone()))
    }
}

/// Removes a prepared query and its secondary index entries. Returns `true` if the query existed.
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
    if let Some(key) = &keys.by_session {
        tx.remove(|store| &mut store.prepared_queries_by_session, key);
    }
}

pub(super) fn delete_session_queries(tx: &mut Transaction<'_>, session: &Session) {
    let prefix = session_queries_prefix(session);
    let rows = tx.store.prepared_queries_by_session.range(&prefix);
    let bound: Vec<Key> = rows.filter_map(|(key, _)| query_key_from_session_index(key)).collect();
    for key in &bound {
        remove_prepared_query(tx, key);
    }
}
