//! `consul peering establish`.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{
    PeeringState, PeeringToken,
    peering::{GROUP_META_KEY, TunnelRole, headers},
};
use serde_json::{Value, json};
use troubleshoot::peerings::AccessReport;

use super::require_flag;
use super::token_source::PeeringTokenInput;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{ApiErrorKind, Client};
use crate::commands::connect::named_ports;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::outcome::Outcome;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Establish {
    http: ClientFlags,
    name: String,
    token: String,
    meta: BTreeMap<String, String>,
    exports: Vec<String>,
    callers: Vec<String>,
    one_way: bool,
    group: Option<String>,
}

/// Maximum time to wait for the peering stream to connect.
const STREAM_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between polls of the peering's state.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits briefly for the peering to leave the `ESTABLISHING` state, so that a subsequent `consul
/// peering list` shows it as connected. Errors end the wait and are not reported.
async fn wait_for_stream(client: &Client, name: &str, partition: &str) {
    let path = super::api_path(name);
    let poll = async {
        loop {
            let response =
                client.get(&path).override_query("partition", partition).send_optional().await;
            let state = match &response {
                Ok(Some(response)) => response.header(headers::STATE),
                Ok(None) | Err(_) => None,
            };
            if state != Some(PeeringState::Establishing.as_str()) {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    // A timeout is not an error, because the peering has been established even if its stream is not
    // up yet.
    let _ = tokio::time::timeout(STREAM_TIMEOUT, poll).await;
}

/// Returns `true` if the peering is connected to the cluster that generated `token`.
async fn is_active_with(client: &Client, name: &str, partition: &str, token: &str) -> bool {
    let Ok(token) = PeeringToken::decode(token) else { return false };
    let request = client.get(&super::api_path(name)).override_query("partition", partition);
    request.fetch::<Value>().await.is_ok_and(|peering| {
        peering["PeerID"] == token.peer_id && peering["State"] == PeeringState::Active.as_str()
    })
}

/// Formats the steps and findings of `-export` and `-allow`.
fn describe(access: AccessReport) -> String {
    let mut outcome = Outcome::default();
    for step in access.steps {
        outcome.step(step.is_change, step.summary);
    }
    for finding in access.findings {
        outcome.finding(finding);
    }
    outcome.text()
}

/// Fails unless the stored peering is one-way, because earlier releases ignore the request for it.
async fn confirm_one_way(client: &Client, name: &str, partition: &str) -> Result<(), Failure> {
    let request = client.get(&super::api_path(name)).override_query("partition", partition);
    let response = request.query("details", "").send_ok().await;
    let response = response.context("The peering is established, but -one-way is unconfirmed")?;
    if super::tunnel::summary(&response).is_some_and(|it| it.role == TunnelRole::OneWay) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "The peering with {name} is established, but the agent or the leader ignored -one-way; \
         upgrade them, and establish the peering again with a new token"
    )))
}

impl Subcommand for Establish {
    const PAGE: HelpPage = HelpPage {
        path: "peering establish",
        synopsis: "Establish a peering from a peering token",
        usage: &["[options] -name <peer name> -peering-token <token>"],
        about: &[
            "Establish a peering with the cluster that generated the peering token. Each token \
             can be used only once.",
            "$ consul peering establish -name cluster-01 -peering-token <token>",
            "To avoid exposing the token in the process list, read it from a file or from \
             standard input:",
            "$ consul peering establish -name cluster-01 -peering-token @peering_token.json",
            "To also export a service and allow a service of the peer to call it, add -export and \
             -allow, as for `consul peering generate-token`. The token is not used if they would \
             be rejected.",
            "$ consul peering establish -name hub -peering-token @token -export api -allow web",
        ],
    };

    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", super::NAME_HELP);
        set.string(
            &mut self.token,
            "peering-token",
            "(Required) Peering token generated by the other cluster. Use @FILE to read it from \
             a file, or - to read it from standard input. The input can be the token itself or a \
             JSON object with PeeringToken and PeerName fields. If the input includes PeerName, \
             it supplies the required name when -name is omitted.",
        );
        set.pairs(&mut self.meta, "meta", super::META_HELP);
        set.optional_string(&mut self.group, "group", "name", super::group::HELP);
        set.list(
            &mut self.exports,
            "export",
            "Service to export to the peer, as NAME or NAMESPACE/NAME. Requires mesh:write. May \
             be repeated.",
        );
        set.list(
            &mut self.callers,
            "allow",
            "Service of the peer that may call each service named by -export, as NAME, \
             NAMESPACE/NAME or *. Requires write access to their intentions. May be repeated.",
        );
        set.switch(
            &mut self.one_way,
            "one-way",
            "In an outbound-only cluster, call the peer's services but export nothing to it. Use \
             this if the peer accepts no tunnels.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !call.args.is_empty() {
            // Do not echo the arguments, because they may include a peering token that was passed
            // without its flag.
            call.print_stderr("Warning: ignoring the positional arguments");
        }
        if self.exports.is_empty() && !self.callers.is_empty() {
            return Err(Failure::new("-allow requires -export, which names the service to call"));
        }
        let is_indirect = self.token == "-" || self.token.starts_with('@');
        if !is_indirect {
            require_flag(&self.name, "name")?;
        }
        let source = PeeringTokenInput::read(require_flag(&self.token, "peering-token")?, call)?;
        let name = if self.name.is_empty() { &source.name } else { &self.name };
        let name = require_flag(name, "name")?;
        let mut body = json!({
            "PeerName": name,
            "PeeringToken": require_flag(&source.token, "peering-token")?,
        });
        let partition = self.http.partition.as_ref().unwrap_or(&source.partition);
        if !partition.is_empty() {
            body["Partition"] = json!(partition);
        }
        let meta = if self.meta.is_empty() { &source.meta } else { &self.meta };
        // The peer may have written the input, and must not choose its own group.
        if self.meta.is_empty()
            && let Some(group) = meta.get(GROUP_META_KEY).filter(|group| !group.is_empty())
            && self.group.as_ref() != Some(group)
        {
            return Err(Failure::new(format!(
                "The input of -peering-token names the group {group:?} in the Meta key \
                 {GROUP_META_KEY}; confirm it with -group, or remove the key. The token was not used"
            )));
        }
        if !meta.is_empty() {
            body["Meta"] = json!(meta);
        }
        if !self.exports.is_empty() {
            body["Export"] = json!(self.exports);
            body["Allow"] = json!(self.callers);
        }
        if self.one_way {
            body["OneWay"] = json!(true);
        }
        let client = call.client(&self.http)?;
        if let Some(group) = self.group.as_deref() {
            super::group::check_flag(&client, name, partition, Some(group)).await?;
            body["Group"] = json!(group);
        }
        let response = client.post("/v1/peering/establish").json(&body).send_ok().await;
        let context = format!("Error establishing peering for {name}");
        // A used token is an error, as in Consul. If this is a repeated run and the peering is
        // already active, say that the error can be ignored.
        if let Err(error) = &response
            && error.api_error_kind() == Some(ApiErrorKind::PeeringTokenRejected)
            && is_active_with(&client, name, partition, &source.token).await
        {
            let unapplied = if self.exports.is_empty() {
                ""
            } else {
                " To add an export now, use `consul services export` and `consul intention create`."
            };
            return Err(Failure::new(format!(
                "{context}: {error}\nYou can ignore this error: a token works only once, and the \
                 peering with {name} is already active and was not changed.{unapplied}"
            )));
        }
        if let Err(error) = &response
            && error.api_error_kind() == Some(ApiErrorKind::PeeringWithItself)
        {
            return Err(Failure::new(format!(
                "{context}: {error}\nThis cluster generated the token. Run the command in the \
                 other cluster."
            )));
        }
        if let Err(error) = &response
            && error.api_error_kind() == Some(ApiErrorKind::UnknownField)
            && !self.exports.is_empty()
        {
            return Err(Failure::new(format!(
                "{context}: the agent does not support -export and -allow here; upgrade it, or use \
                 `consul services export` and `consul intention create`"
            )));
        }
        let response = response.context(&context)?;
        if self.one_way {
            confirm_one_way(&client, name, partition).await?;
        }
        wait_for_stream(&client, name, partition).await;
        let mut report =
            Report::text(format!("Successfully established peering connection with {name}"));
        if !self.exports.is_empty() {
            let mut access: AccessReport = response.json().context(&context)?;
            let ports = named_ports::export_findings(&client, partition, &self.exports);
            access.findings.extend(ports.await);
            report = report.notice(describe(access));
        }
        Ok(report.warnings(response.warnings()))
    }
}
