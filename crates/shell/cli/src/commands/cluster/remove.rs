//! `consul cluster remove`: deletes a host's ACL tokens and frees its name.

use model::agent_ca::AgentCaStatus;
use model::join::{HostRemoval, NameOwner, validate_node_name};
use serde_json::json;
use troubleshoot::{cluster::agent_ca::waiting, report::Finding};

use super::rotate_ca;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::outcome::{Outcome, OutcomeFlags};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Remove {
    http: ClientFlags,
    output: OutcomeFlags,
    force: bool,
}

impl Subcommand for Remove {
    const PAGE: HelpPage = HelpPage {
        path: "cluster remove",
        synopsis: "Delete a host's ACL tokens and free its name",
        usage: &["[options] NODE"],
        about: &[
            "Remove a stopped host from the members and the catalog, and delete its ACL tokens, \
             so that another host can join under its name. The host still knows the gossip key. \
             Removing a server rotates the agent CA. Requires acl:write, operator:write and \
             node:write.",
            "$ consul cluster remove web-1",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        self.output.bind(set);
        set.switch(&mut self.force, "force", "Delete the ACL tokens even if the agent is running.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut outcome = self.output.start()?;
        let [node] = call.args.as_slice() else {
            return Err(Failure::new("Give one node name, after the options"));
        };
        let context = "Error removing the host";
        validate_node_name(node).context(context)?;
        let client = call.client(&self.http)?;
        let request = client
            .delete(&format!("/v1/cluster/host/{node}"))
            .query("dry-run", outcome.is_dry_run().to_string())
            .query("force", self.force.to_string());
        let HostRemoval { found, deleted_tokens, name_held_by, has_ca_key } =
            request.fetch().await.context(context)?;
        let count = deleted_tokens.len();
        outcome.step(count > 0, format!("Delete the ACL tokens of {node} ({count})"));
        let is_running = name_held_by == Some(NameOwner::Gossip);
        outcome
            .step(found && !is_running, format!("Remove {node} from the members and the catalog"));
        outcome.field("Found", found);
        outcome.field("DeletedTokens", json!(deleted_tokens));
        outcome.field("NameHeldBy", json!(name_held_by));
        outcome.field("HasCAKey", has_ca_key);
        let awaits_rotation = if has_ca_key && !is_running {
            outcome.step(true, format!("Begin a rotation of the agent CA, whose key {node} has"))
        } else {
            // If the node is already gone, an earlier run may have removed it and begun a rotation.
            !found && has_unconfirmed_rotation(&client).await?
        };
        if awaits_rotation {
            report_rotation(&client, node, &mut outcome).await?;
        }
        if has_ca_key && is_running {
            let summary = format!("{node} is still a server, and has every secret of the cluster");
            outcome.finding(Finding::warning("agent-ca.rotation", summary));
        }
        match name_held_by {
            Some(NameOwner::Gossip) => outcome.next(
                "The agent is still a member. Stop it, and run",
                format!("consul cluster remove {node}"),
            ),
            Some(NameOwner::NodeIdentity) => outcome.next(
                "A token or a role with further permissions still has the node's identity. See",
                "consul acl token list; consul acl role list",
            ),
            Some(NameOwner::JoinedHost | NameOwner::Catalog | NameOwner::FormerNode) => outcome
                .next(
                    "A host in another partition has the name. To remove it, run",
                    format!("consul cluster remove -partition PARTITION {node}"),
                ),
            None if found => {
                let flag = if has_ca_key { "-role server" } else { "-service SERVICE" };
                let command = format!("consul cluster token create {flag}");
                outcome.next("To add a host in its place, run", command);
            }
            None => outcome.next(
                "The partition has no such host. To list its nodes, run",
                "consul catalog nodes",
            ),
        }
        Ok(outcome.report())
    }
}

/// Returns `true` if a rotation is under way, or if a server has not confirmed the last one and may
/// still trust the previous CA.
async fn has_unconfirmed_rotation(client: &Client) -> Result<bool, Failure> {
    let status = match client.get(rotate_ca::STATUS_PATH).fetch::<AgentCaStatus>().await {
        // The cluster has no agent CA.
        Err(ClientError::Status { code: 400, .. }) => return Ok(false),
        result => result.context("Error reading the agent CA")?,
    };
    Ok(status.rotating || (status.generation > 1 && !rotate_ca::is_complete(&status)))
}

/// Waits for the rotation that the leader begins when a server is removed.
async fn report_rotation(client: &Client, node: &str, out: &mut Outcome) -> Result<(), Failure> {
    let status = rotate_ca::wait(client, rotate_ca::DEFAULT_TIMEOUT).await?;
    if status.servers.iter().any(|it| it.name.eq_ignore_ascii_case(node)) {
        return Err(Failure::new(format!(
            "{node} rejoined before the agent CA was rotated; stop it, and remove it again"
        )));
    }
    if rotate_ca::is_complete(&status) {
        let summary = "No server in the Raft configuration trusts the previous agent CA";
        out.finding(Finding::ok("agent-ca.rotation", summary));
    } else {
        let summary = "Not every server has confirmed the last rotation of the agent CA. If a \
                       server was removed, keep it stopped, because it may be able to rejoin";
        out.finding(Finding::broken("agent-ca.rotation", summary));
        status.servers.iter().filter_map(waiting).for_each(|finding| out.finding(finding));
    }
    Ok(())
}
