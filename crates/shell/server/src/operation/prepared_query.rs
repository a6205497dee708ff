//! Write a prepared query. Its id is drawn here, and all that can be checked without other rows is
//! checked here.

use model::{PreparedQuery, Str, acl::Required};
use serde::{Deserialize, Serialize};
use state::{Command, RequestId, Store};

use crate::{
    RpcError,
    replica::{Replica, uuid_of},
};

/// A prepared query to be written. Without an id it is new.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetPreparedQuery(pub PreparedQuery);

impl SetPreparedQuery {
    pub(super) fn requires(&self, store: &Store) -> Required {
        store.required_for_query(&self.0)
    }
}

/// Writes a prepared query; its id.
///
/// # Errors
/// When it breaks a rule, its name is taken, or there is none with its id.
pub(super) async fn set_prepared_query(
    replica: &Replica,
    request: RequestId,
    SetPreparedQuery(mut query): SetPreparedQuery,
) -> Result<Str, RpcError> {
    replica.ready_soon().await?;
    let create = query.id.is_empty();
    if create {
        query.id = uuid_of(request);
    } else if !replica.store().has_prepared_query(&query.partition, &query.id) {
        // What is wrong with it matters less.
        return Err(state::Refusal::UnknownPreparedQuery(query.id).into());
    }
    let invalid = |error| RpcError::InvalidRequest(format!("Invalid prepared query: {error}"));
    query.validate().map_err(invalid)?;
    let id = query.id.clone();
    replica.commit(request, Command::PreparedQueryPut { query, create }).await?;
    Ok(id)
}
