//! `consul cluster remove`: ends a host's access, and reports what remains of it.

use std::time::Duration;

use model::agent_ca::AgentCaStatus;
use model::join::{HostRemoval, NameOwner, Unrecorded, validate_node_name};
use serde_json::json;
use syntax::duration::GoDuration;
use tokio::time::{Instant, sleep};
use troubleshoot::cluster::agent_ca::waiting;
use troubleshoot::commands::tenancy_flag;
use troubleshoot::removal::{RemovalReport, known_gaps};
use troubleshoot::report::{Code, Finding, Status};

use super::rotate_ca;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::wall_clock;
use crate::outcome::{Outcome, OutcomeFlags};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const DEFAULT_WAIT: GoDuration = GoDuration(60_000_000_000);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a failing request for the report is repeated. It covers an election.
const RETRY_TIME: Duration = Duration::from_secs(10);
const NOTICE_DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Remove {
    http: ClientFlags,
    output: OutcomeFlags,
    force: bool,
    keeps_connections: bool,
    is_strict: bool,
    wait: Option<GoDuration>,
}

impl Subcommand for Remove {
    const PAGE: HelpPage = HelpPage {
        path: "cluster remove",
        synopsis: "End a host's access and free its name",
        usage: &["[options] NODE"],
        about: &[
            "Delete a host's ACL tokens, node and instances, have servers, proxies and peers \
             refuse its certificates, and replace the gossip key. Removing a server also rotates \
             the agent CA. Requires acl:write, operator:write and node:write.",
            "A partition's administrator can remove the client hosts that joined that partition. \
             The gossip key is then replaced within an hour.",
            "The command waits for confirmations, and warns of each gap: the access that the host \
             keeps, until when, and how to end it. Repeat it to see the current state.",
            "$ consul cluster remove web-1",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        self.output.bind(set);
        set.switch(&mut self.force, "force", "Remove the host even if its agent is running.");
        let doc = "Refuse only new connections, so that Envoy drains no other caller's.";
        set.switch(&mut self.keeps_connections, "keep-connections", doc);
        set.switch(&mut self.is_strict, "strict", "Exit with 1 if a gap remains.");
        let doc = "Time to wait for proxies, peers and the gossip key. With 0, report the state \
                   at once. Default: 60s.";
        set.duration_with_days(&mut self.wait, "wait", doc);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut outcome = self.output.start()?;
        let [node] = call.args.as_slice() else {
            return Err(Failure::new("Give one node name, after the options"));
        };
        let node = node.clone();
        let context = "Error removing the host";
        validate_node_name(&node).context(context)?;
        let wait = self.wait.unwrap_or(DEFAULT_WAIT).to_std();
        let wait = wait.ok_or_else(|| Failure::new("-wait must not be negative; use 0 or 60s"))?;
        let client = call.client(&self.http)?;
        let request = client
            .delete(&format!("/v1/cluster/host/{node}"))
            .query("dry-run", outcome.is_dry_run().to_string())
            .query("force", self.force.to_string())
            .query("keep-connections", self.keeps_connections.to_string());
        let removal = request.fetch::<HostRemoval>().await;
        // The removal of the host whose agent serves this request cuts off the response.
        let is_uncertain =
            self.force && !matches!(removal, Err(ClientError::Status { code: 400..500, .. }));
        let hint =
            if is_uncertain { "\nIt may have been removed; repeat this on a server." } else { "" };
        let removal = removal.context(context).map_err(|failure| failure.append(hint))?;
        let start = Instant::now();
        report_steps(&node, &removal, &mut outcome);
        report_rotation(&client, &node, &removal, &mut outcome).await?;
        if removal.record.is_some() && !outcome.is_dry_run() {
            let findings = await_confirmations(call, &client, &node, start, wait).await;
            findings.into_iter().for_each(|finding| outcome.finding(finding));
        }
        for finding in known_gaps(&node, &removal, wall_clock()) {
            outcome.finding(finding);
        }
        report_next_step(&node, &removal, &mut outcome);
        let report = outcome.report();
        Ok(if self.is_strict && outcome.status() != Status::Ok { report.exit(1) } else { report })
    }
}

/// Returns `true` if the host's node stays, as it does for a running agent without a record.
fn keeps_node(removal: &HostRemoval) -> bool {
    let has_records = removal.record.is_some() || removal.unrecorded == Some(Unrecorded::TableFull);
    removal.name_held_by == Some(NameOwner::Gossip) && !has_records
}

fn report_steps(node: &str, removal: &HostRemoval, outcome: &mut Outcome) {
    let HostRemoval { found, deleted_tokens, name_held_by, has_ca_key, record, .. } = removal;
    let count = deleted_tokens.len();
    outcome.step(count > 0, format!("Delete the ACL tokens of {node} ({count})"));
    let summary = format!("Remove {node} from the members and the catalog");
    outcome.step(*found && !keeps_node(removal), summary);
    if let Some(record) = record {
        let origin = match &*record.join_token {
            "" => String::new(),
            id => format!(", which joined with the token {id},"),
        };
        let summary = format!("Record {node}{origin} as removed at {}", record.removed_at);
        outcome.step(*found || removal.raised, summary);
    }
    outcome.field("Found", *found);
    outcome.field("DeletedTokens", json!(deleted_tokens));
    outcome.field("NameHeldBy", json!(name_held_by));
    outcome.field("HasCAKey", *has_ca_key);
    outcome.field("Record", json!(record));
}

/// Polls the leader's report until it has settled or `wait` has passed since `start`.
async fn await_confirmations(
    call: &mut Invocation<'_>,
    client: &Client,
    node: &str,
    start: Instant,
    wait: Duration,
) -> Vec<Finding> {
    let mut last_success = Instant::now();
    let mut has_told = false;
    loop {
        let request = client.get(&format!("/v1/cluster/removal/{node}"));
        let report = request.fetch::<RemovalReport>().await;
        let now = Instant::now();
        let is_over = now - start >= wait;
        match report {
            Ok(report) if report.settled || is_over => return report.findings,
            Ok(_) => last_success = now,
            Err(error) if is_over || now - last_success >= RETRY_TIME => {
                let summary = format!(
                    "It is unknown whether proxies, peers and members refuse {node}: {error}"
                );
                let remedy = "The removal proceeds. Repeat this command on a server.";
                return vec![Finding::new(Code::RemovalNotChecked, summary).fix(remedy)];
            }
            Err(_) => {}
        }
        if !has_told && now - start >= NOTICE_DELAY {
            has_told = true;
            call.print_stderr("Waiting for proxies, peers and the new gossip key...");
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn report_next_step(node: &str, removal: &HostRemoval, outcome: &mut Outcome) {
    let partition = removal.record.as_ref().map(|it| tenancy_flag("partition", &it.partition));
    let partition = partition.unwrap_or_default();
    match removal.name_held_by {
        Some(NameOwner::Gossip) if !keeps_node(removal) => outcome.next(
            "To stop the host's proxies and delete its secrets, run there",
            "sudo consul cluster leave",
        ),
        Some(NameOwner::Gossip) => outcome.next(
            "The agent is still a member. Stop it, and run",
            format!("consul cluster remove{partition} {node}"),
        ),
        Some(NameOwner::NodeIdentity) => outcome.next(
            "A token or a role with further permissions still has the node's identity. See",
            "consul acl token list; consul acl role list",
        ),
        Some(NameOwner::JoinedHost | NameOwner::Catalog | NameOwner::FormerNode) => outcome.next(
            "A host in another partition has the name. To remove it, run",
            format!("consul cluster remove -partition PARTITION {node}"),
        ),
        None if removal.found || removal.record.is_some() => {
            let flag = if was_server(removal) { "-role server" } else { "-service SERVICE" };
            let command = format!("consul cluster token create {flag}{partition}");
            outcome.next("To add a host in its place, run", command);
        }
        None => outcome
            .next("The partition has no such host. To list its nodes, run", "consul catalog nodes"),
    }
}

fn was_server(removal: &HostRemoval) -> bool {
    removal.has_ca_key || removal.record.as_ref().is_some_and(|record| record.server.is_some())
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
async fn report_rotation(
    client: &Client,
    node: &str,
    removal: &HostRemoval,
    out: &mut Outcome,
) -> Result<(), Failure> {
    if removal.has_ca_key && keeps_node(removal) {
        let summary = format!("{node} is still a server, and has every secret of the cluster");
        out.finding(Finding::new(Code::AgentCaRotation, summary));
        return Ok(());
    }
    // Without records, an unknown name may be that of a server that an earlier run has removed.
    let is_ambiguous =
        removal.record.is_none() && removal.unrecorded != Some(Unrecorded::UnknownName);
    let must_wait = if removal.has_ca_key {
        out.step(true, format!("Begin a rotation of the agent CA, whose key {node} has"))
    } else {
        !removal.found
            && (is_ambiguous || was_server(removal))
            && has_unconfirmed_rotation(client).await?
    };
    if !must_wait {
        return Ok(());
    }
    let status = rotate_ca::wait(client, rotate_ca::DEFAULT_TIMEOUT).await?;
    if status.servers.iter().any(|it| it.name.eq_ignore_ascii_case(node)) {
        return Err(Failure::new(format!(
            "{node} rejoined before the agent CA was rotated; stop it, and remove it again"
        )));
    }
    if rotate_ca::is_complete(&status) {
        let summary = "No server in the Raft configuration trusts the previous agent CA";
        out.finding(Finding::new(Code::AgentCaRotation, summary).with_status(Status::Ok));
        return Ok(());
    }
    let summary = "Not every server has confirmed the last rotation of the agent CA";
    let risk = if removal.record.is_some() {
        format!("The servers refuse {node}, but with that CA's key it can pose as one to agents.")
    } else {
        "If a server was removed, keep it stopped, because it may be able to rejoin.".to_owned()
    };
    out.finding(
        Finding::new(Code::AgentCaRotation, summary)
            .with_status(Status::Broken)
            .effect(risk)
            .fix("Start or remove the servers that have not confirmed it."),
    );
    status.servers.iter().filter_map(waiting).for_each(|finding| out.finding(finding));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_agent_is_called_a_member_only_if_its_node_stays() {
        let advice = |unrecorded| {
            let name_held_by = Some(NameOwner::Gossip);
            let removal =
                HostRemoval { found: true, name_held_by, unrecorded, ..HostRemoval::default() };
            let mut outcome = Outcome::new(false, false);
            report_next_step("s1", &removal, &mut outcome);
            outcome.text()
        };
        assert!(advice(Some(Unrecorded::ApplyVersion)).contains("still a member"));
        assert!(!advice(Some(Unrecorded::TableFull)).contains("still a member"));
    }
}
