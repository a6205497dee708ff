//! The query with which an agent follows the ACL tokens of its host.

use std::hash::{Hash, Hasher};

use model::{
    NodeName, Scope, Secret, Str, Timestamp,
    acl::Required,
    join::{CurrentToken, CurrentTokens, HostToken, JoinedHost, TokenPurpose},
};
use serde::{Deserialize, Serialize};

use super::{Filter, KeyListPolicy, StoreQuery};
use crate::{
    Reader,
    keys::{acl_key, node_key},
};

/// Query for the tokens of a host, with their secrets. No permission grants it: the result is
/// `None` unless `agent_token` is the host's own agent token, or its predecessor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnHostTokens {
    pub partition: Str,
    pub node: NodeName,
    pub agent_token: Secret<String>,
}

impl Hash for OwnHostTokens {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.partition, &self.node, self.agent_token.expose()).hash(state);
    }
}

impl StoreQuery for OwnHostTokens {
    type Rows = Option<CurrentTokens>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let host = joined_host(reader, &self.partition, &self.node)?;
        let is_presented = |token: &&HostToken| token.secret_id.constant_time_eq(&self.agent_token);
        let presented = host.tokens_for(&TokenPurpose::Agent).find(is_presented)?;
        creation_time(reader, host, presented)?;
        host_tokens(reader, &self.partition, &self.node)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Returns the tokens of a host that are still valid, regardless of ACLs.
pub fn host_tokens(reader: &Reader<'_>, partition: &str, node: &str) -> Option<CurrentTokens> {
    let host = joined_host(reader, partition, node)?;
    let describe = |token: &HostToken| {
        Some(CurrentToken {
            token: token.clone(),
            created: creation_time(reader, host, token)?,
            predecessor: host.tokens_for(&token.purpose).nth(1).cloned(),
        })
    };
    Some(CurrentTokens(host.current_tokens().filter_map(describe).collect()))
}

fn joined_host<'s>(reader: &Reader<'s>, partition: &str, node: &str) -> Option<&'s JoinedHost> {
    let key = node_key(&Scope::local(partition), node);
    reader.get(&reader.store.joined_hosts, &key).map(|host| &**host)
}

/// Returns `None` if the token was deleted or replaced.
fn creation_time(reader: &Reader<'_>, host: &JoinedHost, token: &HostToken) -> Option<Timestamp> {
    let key = acl_key(&token.purpose.tenancy(&host.partition), &token.accessor_id);
    let stored = reader.get(&reader.store.acl_tokens, &key)?;
    (stored.secret_id == token.secret_id).then_some(stored.create_time)
}
