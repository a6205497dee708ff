//! The `-group` flag, and the requests for the membership of peer groups.

use model::peering::{GroupStatus, referenced_group, validate_group};
use serde_json::json;

use crate::client::{Client, Request};
use crate::report::{Failure, ResultExt};

pub(super) const HELP: &str = "Peer group to join. The exports, intentions and terms for \
    group:NAME then apply to the peer. Requires mesh:write.";
const API_PATH: &str = "/v1/operator/peering-group";
const READ_CONTEXT: &str = "Error reading the peer group";

/// Reads the group of a peer, or `group:NAME`. Returns `None` if the agent has no groups.
pub(crate) async fn fetch(client: &Client, name: &str) -> Result<Option<GroupStatus>, Failure> {
    let response = client.get(&format!("{API_PATH}/{name}")).send_optional().await;
    let response = response.context(READ_CONTEXT)?;
    response.map(|response| response.json().context(READ_CONTEXT)).transpose()
}

/// Warns if `name` refers to a group without members. A failed check yields no warning.
pub(crate) async fn warning(client: &Client, name: &str, partition: &str) -> Option<String> {
    referenced_group(name)?;
    let request = client.get(&format!("{API_PATH}/{name}")).override_query("partition", partition);
    request.fetch::<GroupStatus>().await.ok()?.warning()
}

/// Checks `-group` before any write, because an agent without groups may ignore the field.
pub(super) async fn check_flag(
    client: &Client,
    name: &str,
    partition: &str,
    group: Option<&str>,
) -> Result<(), Failure> {
    group.map_or(Ok(()), validate_group).context("Invalid -group")?;
    if referenced_group(name).is_some() {
        return Err(Failure::new("A group cannot join a group; pass a peer's name to -name"));
    }
    let request = client.get(&format!("{API_PATH}/{name}")).override_query("partition", partition);
    if request.send_optional().await.context(READ_CONTEXT)?.is_none() {
        let text = "-group needs an agent of Proconsul 0.6 or later. Nothing was changed";
        return Err(Failure::new(text));
    }
    Ok(())
}

/// Returns the request that sets or clears a peer's group.
pub(super) fn set_request<'a>(client: &'a Client, name: &str, group: Option<&str>) -> Request<'a> {
    let path = format!("{API_PATH}/{name}");
    match group {
        Some(group) => client.put(&path).json(&json!({ "Group": group })),
        None => client.delete(&path),
    }
}
