//! Key layouts of prepared queries. Names are case-insensitive, as in Consul.

use model::{PreparedQuery, Session};

use super::fold_case;
use crate::Key;

pub(crate) fn query_key(partition: &str, id: &str) -> Key {
    Key::of(&[partition, &fold_case(id)])
}

/// Returns the key of a query or template in the name indexes.
pub(crate) fn query_name_key(partition: &str, name: &str) -> Key {
    Key::of(&[partition, &fold_case(name)])
}

/// Primary and secondary index keys of a prepared query.
pub(crate) struct QueryKeys {
    pub(crate) primary: Key,
    pub(crate) by_name: Option<Key>,
    pub(crate) template: Option<Key>,
    pub(crate) by_session: Option<Key>,
}

impl QueryKeys {
    pub(crate) fn of(query: &PreparedQuery) -> Self {
        let PreparedQuery { id, name, session, partition, .. } = query;
        let by_name = || query_name_key(partition, name);
        Self {
            primary: query_key(partition, id),
            by_name: (!name.is_empty()).then(by_name),
            template: query.is_template().then(by_name),
            by_session: (!session.is_empty())
                .then(|| Key::of(&[partition, &fold_case(session), &fold_case(id)])),
        }
    }
}

/// Returns the index prefix of the queries bound to a session.
pub(crate) fn session_queries_prefix(session: &Session) -> Key {
    Key::of(&[&session.partition, &fold_case(&session.id)])
}

/// Converts a `prepared_queries_by_session` key to the query's key.
pub(crate) fn query_key_from_session_index(index: &Key) -> Option<Key> {
    index.pick::<3>(&[0, 2])
}
