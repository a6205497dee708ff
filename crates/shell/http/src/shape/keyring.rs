//! The responses of `/v1/operator/keyring`.

use std::collections::BTreeMap;

use agent::{Pool, PoolError};
use model::{GossipKey, Node, Str};
use serde::Serialize;

use crate::error::HttpError;

/// The keys of a gossip pool, each with the number of members that have it.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PoolKeys {
    #[serde(rename = "WAN")]
    is_wan: bool,
    datacenter: Str,
    segment: &'static str,
    keys: BTreeMap<String, usize>,
    primary_keys: BTreeMap<String, usize>,
    num_nodes: usize,
}

impl PoolKeys {
    /// Describes a gossip pool whose only member is this agent. The first element of `keys` is the
    /// primary key.
    pub(crate) fn new(pool: Pool, datacenter: &Str, keys: &[GossipKey]) -> Self {
        let with_counts = |keys: &[GossipKey]| keys.iter().map(|key| (key.expose(), 1)).collect();
        Self {
            is_wan: pool == Pool::Wan,
            datacenter: datacenter.clone(),
            segment: "",
            keys: with_counts(keys),
            primary_keys: with_counts(keys.get(..1).unwrap_or_default()),
            num_nodes: 1,
        }
    }
}

/// Fails if any pool failed, listing the errors in Consul's multi-error format.
pub(crate) fn check_pool_errors<'e>(
    pools: impl Iterator<Item = (Pool, Option<&'e PoolError>)>,
    node: &Node,
) -> Result<(), HttpError> {
    let mut errors = Vec::new();
    for (pool, error) in pools {
        let (name, datacenter) = (&node.node, &node.datacenter);
        let (title, name) = match pool {
            Pool::Wan => ("WAN".to_owned(), format!("{name}.{datacenter}")),
            Pool::Lan => (format!("{datacenter} (LAN)"), name.to_string()),
        };
        match error {
            None => {}
            Some(PoolError::MalformedKey(cause)) => errors.push(format!("{title} error: {cause}")),
            Some(PoolError::Rejected(cause)) => {
                errors.push(format!("{title} error: 1/1 nodes reported failure"));
                errors.push(format!("{name}: {cause}"));
            }
        }
    }
    if errors.is_empty() {
        return Ok(());
    }
    let lines: Vec<String> = errors.iter().map(|error| format!("\t* {error}\n")).collect();
    let count = errors.len();
    let errors = if count == 1 { "error" } else { "errors" };
    Err(HttpError::internal(format!("{count} {errors} occurred:\n{}\n", lines.concat())))
}
