//! Turns `?dc=ALIAS` into `?peer=PEER` for catalog and health reads.

use model::peering::DatacenterAliases;

use crate::{error::HttpError, uri::query::Params};

/// The endpoints that accept a datacenter alias: those that read imported services outside the
/// mesh. All other endpoints reject the alias as they do any other datacenter.
const ALIASED_PATHS: [&str; 9] = [
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/",
    "/v1/catalog/node/",
    "/v1/catalog/node-services/",
    "/v1/health/node/",
    "/v1/health/checks/",
    "/v1/health/state/",
    "/v1/health/service/",
];

pub(crate) fn resolve(
    params: Params,
    endpoint_path: &str,
    aliases: &DatacenterAliases,
) -> Result<Params, HttpError> {
    let datacenter = params.value("datacenter").unwrap_or_else(|| params.get("dc"));
    let peer = aliases.peer(datacenter).filter(|_| ALIASED_PATHS.contains(&endpoint_path));
    let Some(peer) = peer else { return Ok(params) };
    if let Some(other) =
        ["peer", "sameness-group", "sg"].into_iter().find(|name| params.value(name).is_some())
    {
        return Err(HttpError::bad_request(format!(
            "datacenter {datacenter:?} is an alias of peer {peer:?}; remove ?dc or ?{other}"
        )));
    }
    Ok(params.replace(&["datacenter", "dc", "peer"], "peer", peer))
}
