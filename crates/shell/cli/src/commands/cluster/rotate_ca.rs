//! `consul cluster rotate-ca`.

use std::time::Duration;

use model::agent_ca::AgentCaStatus;
use serde_json::{Value, json};
use syntax::duration::GoDuration;
use tokio::time::{Instant, sleep};
use troubleshoot::{
    cluster::agent_ca::waiting,
    report::{Code, Finding, Status},
};

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::outcome::OutcomeFlags;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

pub(super) const STATUS_PATH: &str = "/v1/operator/agent-ca";
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);
const CONTEXT: &str = "Error rotating the agent CA";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct RotateCa {
    http: ClientFlags,
    output: OutcomeFlags,
    timeout: Option<GoDuration>,
}

impl Subcommand for RotateCa {
    const PAGE: HelpPage = HelpPage {
        path: "cluster rotate-ca",
        synopsis: "Replace the CA of the servers' certificates",
        usage: &["[options]"],
        about: &[
            "Creates a new agent CA. Once every server has a certificate from it, the agents stop \
             trusting the previous CA. Requests continue, and join tokens stay valid. Requires \
             operator:write.",
            "The leader completes the rotation, even if this command is interrupted. While a \
             rotation is unfinished, the command waits for it instead of beginning another. The \
             service mesh has a separate CA: see `consul connect ca`.",
            "$ consul cluster rotate-ca",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        self.output.bind(set);
        let doc = "Time to wait for the servers. Default: 15s.";
        set.duration_with_days(&mut self.timeout, "timeout", doc);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut out = self.output.start()?;
        let timeout = self.timeout.map_or(DEFAULT_TIMEOUT, |it| it.to_std().unwrap_or_default());
        let client = call.client(&self.http)?;
        let status = client.get(STATUS_PATH).fetch::<AgentCaStatus>().await;
        let mut status = status.context("Error reading the agent CA")?;
        if out.is_dry_run() && !status.rotating {
            predict_rejection(&client, &status).await?;
        }
        let generation = status.generation.saturating_add(u64::from(!status.rotating));
        if out.step(!status.rotating, format!("Create generation {generation} of the agent CA")) {
            let request = client.put("/v1/operator/agent-ca/rotate");
            request.send_ok().await.context(CONTEXT)?;
        }
        if !out.is_dry_run() {
            status = wait(&client, timeout).await?;
        }
        let is_done = !out.is_dry_run() && is_complete(&status);
        if is_done || out.is_dry_run() {
            out.step(true, "Issue a new certificate on every server");
            out.step(true, "Stop trusting the previous CA");
        }
        if is_done {
            let end = status.not_after;
            let summary =
                format!("Every server trusts only the new CA, which is valid until {end}");
            out.finding(Finding::new(Code::AgentCaRotation, summary).with_status(Status::Ok));
        } else {
            if !out.is_dry_run() {
                out.finding(
                    Finding::new(Code::AgentCaRotation, "The rotation is unfinished")
                        .with_status(Status::Broken),
                );
            }
            status.servers.iter().filter_map(waiting).for_each(|finding| out.finding(finding));
        }
        if !out.is_dry_run() {
            out.next("Check the cluster", "consul doctor");
        }
        out.field("Generation", generation.max(status.generation));
        out.field("Complete", is_done);
        Ok(out.report())
    }
}

/// Fails if the leader would reject the request that a dry run omits.
async fn predict_rejection(client: &Client, status: &AgentCaStatus) -> Result<(), Failure> {
    let body = json!([{"Resource": "operator", "Access": "write"}]);
    let request = client.post("/v1/internal/acl/authorize").json(&body);
    let results: Value = request.fetch().await.context(CONTEXT)?;
    if results[0]["Allow"] == false {
        return Err("the token lacks operator:write; use another").context(CONTEXT);
    }
    status.rotation_error.as_ref().map_or(Ok(()), Err).context(CONTEXT)
}

pub(super) fn is_complete(status: &AgentCaStatus) -> bool {
    !status.rotating && status.servers.iter().all(|it| !it.member || it.pending.is_none())
}

/// Polls, also through an election, until the rotation is complete or `timeout` has passed.
pub(super) async fn wait(client: &Client, timeout: Duration) -> Result<AgentCaStatus, Failure> {
    let start = Instant::now();
    loop {
        let status = client.get(STATUS_PATH).fetch::<AgentCaStatus>().await;
        if status.as_ref().is_ok_and(is_complete) || Instant::now() - start >= timeout {
            return status.context("The rotation has begun, but its state cannot be read");
        }
        sleep(POLL_INTERVAL).await;
    }
}
