//! `consul cluster rotate-tokens`.

use std::time::Duration;

use model::join::{RotationStatus, TokenPurpose, validate_node_name};
use serde_json::json;
use syntax::duration::GoDuration;
use tokio::time::{Instant, sleep};
use troubleshoot::report::{Code, Finding, Status};

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::outcome::OutcomeFlags;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(crate) struct RotateTokens {
    http: ClientFlags,
    output: OutcomeFlags,
    timeout: Option<GoDuration>,
}

impl Subcommand for RotateTokens {
    const PAGE: HelpPage = HelpPage {
        path: "cluster rotate-tokens",
        synopsis: "Replace the ACL tokens of a host",
        usage: &["[options] NODE"],
        about: &[
            "Replaces the ACL tokens of a host's agent, gateway and installed services now, as its \
             agent does every 30 days unless agent_ca.token_rotation_period is set. \
             The previous tokens are deleted once the agent has saved \
             the new ones. Calls continue. Requires acl:write.",
            "The agent completes the rotation, even if this command is interrupted. A copy of the \
             agent token can fetch the new tokens too, so if that token has leaked, remove the \
             host and join it again.",
            "$ consul cluster rotate-tokens web-1",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        self.output.bind(set);
        let doc = "Time to wait for the host's agent. Default: 30s.";
        set.duration_with_days(&mut self.timeout, "timeout", doc);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut out = self.output.start()?;
        let [node] = call.args.as_slice() else {
            return Err(Failure::new("Give one node name, after the options"));
        };
        let context = "Error rotating the tokens";
        validate_node_name(node).context(context)?;
        let timeout = self.timeout.map_or(DEFAULT_TIMEOUT, |it| it.to_std().unwrap_or_default());
        let client = call.client(&self.http)?;
        let path = format!("/v1/cluster/token-rotation/{node}");
        let status = client.get(&path).fetch::<RotationStatus>().await.context(context)?;
        let is_new = !status.pending.contains(&TokenPurpose::Agent);
        if out.step(is_new, format!("Begin a rotation of the ACL tokens of {node}")) {
            client.put(&path).send_ok().await.context(context)?;
        }
        if out.is_dry_run() {
            return Ok(out.report());
        }
        let RotationStatus { pending, unchanged } = wait(&client, &path, timeout).await?;
        if pending.is_empty() {
            out.step(true, "Delete the previous tokens");
            out.finding(Finding::new(Code::HostTokenRotation, format!("{node} uses its new tokens")).with_status(Status::Ok).evidence(format!(
                "The certificates that the previous tokens obtained stay valid until they expire. To \
                 end those too, run `consul cluster remove -partition PARTITION {node}` and join \
                 the host again."
            )));
        } else {
            let summary = format!("The previous tokens are still valid: {}", list(&pending));
            out.finding(Finding::new(Code::HostTokenRotation, summary).with_status(Status::Broken).fix(format!(
                "The agent of {node} finishes the rotation when it runs this release, and no proxy \
                 there may need a previous token. Restart each Envoy, and start or deregister each \
                 stopped proxy. The agent's log gives the cause."
            )));
        }
        if !unchanged.is_empty() {
            let summary = format!("These tokens were not replaced: {}", list(&unchanged));
            out.finding(Finding::new(Code::HostTokenRotation, summary).fix(
                "A running agent replaces the tokens that it holds itself. It holds that of a \
                 service after `consul connect install`. If an earlier rotation was unfinished, \
                 repeat this command.",
            ));
        }
        out.field("Pending", json!(pending));
        out.field("Unchanged", json!(unchanged));
        Ok(out.report())
    }
}

/// Polls, also through an election, until no predecessor is left or `timeout` has passed.
async fn wait(client: &Client, path: &str, timeout: Duration) -> Result<RotationStatus, Failure> {
    let start = Instant::now();
    loop {
        let status = client.get(path).fetch::<RotationStatus>().await;
        if status.as_ref().is_ok_and(|it| it.pending.is_empty())
            || Instant::now() - start >= timeout
        {
            return status.context("The rotation has begun, but its state cannot be read");
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn list(purposes: &[TokenPurpose]) -> String {
    let describe = |purpose: &TokenPurpose| match purpose {
        TokenPurpose::Agent => "agent".to_owned(),
        TokenPurpose::Dns => "DNS".to_owned(),
        TokenPurpose::Gateway => "gateway".to_owned(),
        TokenPurpose::Service(name) => format!("service {name}"),
    };
    purposes.iter().map(describe).collect::<Vec<_>>().join(", ")
}
