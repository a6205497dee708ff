//! Writes prepared queries. This module generates IDs and performs all validation that does not
//! depend on other rows.

use model::{PreparedQuery, Str, acl::Required};
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store};

use crate::{
    RpcError,
    replica::{Replica, uuid_from_request},
};

/// A request to write a prepared query. A query with an empty ID is created.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetPreparedQuery(pub PreparedQuery);

impl SetPreparedQuery {
    pub(super) fn required_permissions(&self, store: &Store) -> Required {
        store.prepared_query_permissions(&self.0)
    }
}

/// Writes a prepared query and returns its ID.
///
/// # Errors
/// Fails if the query is invalid, its name is taken, or its ID is unknown.
pub(super) async fn set_prepared_query(
    replica: &Replica,
    request: RequestId,
    SetPreparedQuery(mut query): SetPreparedQuery,
) -> Result<Str, RpcError> {
    replica.wait_ready().await?;
    let create = query.id.is_empty();
    if create {
        query.id = uuid_from_request(request);
    } else if !replica.store().has_prepared_query(&query.partition, &query.id) {
        // Report an unknown ID before any validation error.
        return Err(state::ApplyError::UnknownPreparedQuery(query.id).into());
    }
    let invalid = |error| RpcError::InvalidRequest(format!("Invalid prepared query: {error}"));
    query.validate().map_err(invalid)?;
    let id = query.id.clone();
    // An unnamed query requires no permission, only the ID of a session.
    replica.commit_if_effective(request, Command::PreparedQueryPut { query, create }).await?;
    Ok(id)
}
