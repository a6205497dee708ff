//! `consul peering generate-token`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use model::PeeringToken;
use serde_json::{Value, json};
use syntax::duration::GoDuration;
use syntax::shell::quoted;
use troubleshoot::peerings::AccessReport;
use troubleshoot::report::Code;

use super::{Format, parse_format, require_flag};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{ApiErrorKind, ClientError};
use crate::commands::connect::named_ports;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::outcome::Outcome;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct GenerateToken {
    http: ClientFlags,
    name: String,
    external_addresses: String,
    meta: BTreeMap<String, String>,
    format: String,
    exports: Vec<String>,
    callers: Vec<String>,
    dry_run: bool,
    group: Option<String>,
    expires_in: Option<GoDuration>,
}

impl Subcommand for GenerateToken {
    const PAGE: HelpPage = HelpPage {
        path: "peering generate-token",
        synopsis: "Generate a peering token",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Generate a single-use peering token. To complete the peering, pass the token to \
             `consul peering establish` in the other cluster. Generating a new token for the \
             same peer name invalidates any previous token that has not been used, but does not \
             affect an active peering connection.",
            "$ consul peering generate-token -name cluster-02",
            "To also export a service and allow a service of the peer to call it, add -export and \
             -allow. They add to the existing config entries. Nothing is written if a permission \
             is missing or if -allow would override an intention that denies the call. The steps \
             are printed to standard error.",
            "$ consul peering generate-token -name cluster-02 -export api -allow web",
            "If the other cluster cannot reach the servers at their advertised addresses, \
             specify addresses that it can reach:",
            "$ consul peering generate-token -name cluster-02 -server-external-addresses \
             lb.example.com:8503",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        set.string(&mut self.name, "name", super::NAME_HELP);
        set.pairs(&mut self.meta, "meta", super::META_HELP);
        set.optional_string(&mut self.group, "group", "name", super::group::HELP);
        set.string(
            &mut self.external_addresses,
            "server-external-addresses",
            "Comma-separated list of host:port addresses at which the other cluster can reach \
             this cluster's servers, such as the address of a load balancer. The token contains \
             these addresses instead of the servers' advertised addresses.",
        );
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
        set.duration_with_days(
            &mut self.expires_in,
            "expires-in",
            "Time within which the token must be used, such as 7d. It does not limit the peering. \
             By default, the token never expires.",
        );
        set.switch(&mut self.dry_run, "dry-run", "Print the planned steps, and change nothing.");
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = require_flag(&self.name, "name")?;
        let format = parse_format(&self.format)?;
        if self.exports.is_empty() && !self.callers.is_empty() {
            return Err(Failure::new("-allow requires -export, which names the service to call"));
        }
        let client = call.client(&self.http)?;
        let mut body = json!({ "PeerName": name });
        if let Some(group) = self.group.as_deref() {
            super::group::check_flag(&client, name, "", Some(group)).await?;
            body["Group"] = json!(group);
        }
        if let Some(partition) = &self.http.partition {
            body["Partition"] = json!(partition);
        }
        if !self.meta.is_empty() {
            body["Meta"] = json!(self.meta);
        }
        if !self.external_addresses.is_empty() {
            let addresses: Vec<&str> = self.external_addresses.split(',').map(str::trim).collect();
            body["ServerExternalAddresses"] = json!(addresses);
        }
        if let Some(lifetime) = self.expires_in {
            body["ExpiresIn"] = json!(lifetime.to_string());
        }
        let has_plan = self.dry_run || !self.exports.is_empty();
        if has_plan {
            body["Export"] = json!(self.exports);
            body["Allow"] = json!(self.callers);
            body["DryRun"] = json!(self.dry_run);
        }
        let context = format!("Error generating peering token for {name}");
        let response = client.post("/v1/peering/token").json(&body).send_ok().await;
        let error_kind = response.as_ref().err().and_then(ClientError::api_error_kind);
        let cannot_expire =
            format!("{context}: -expires-in needs an agent of Proconsul 0.5 or later");
        if self.expires_in.is_some() && error_kind == Some(ApiErrorKind::UnknownField) {
            return Err(Failure::new(cannot_expire));
        }
        if has_plan && error_kind == Some(ApiErrorKind::UnknownField) {
            return Err(Failure::new(format!(
                "{context}: the agent does not support -export, -allow and -dry-run; upgrade it, \
                 or use `consul services export` and `consul intention create`"
            )));
        }
        let response = response.context(&context)?;
        let body_json: Value = response.value().context(&context)?;
        let token = body_json.get("PeeringToken").and_then(Value::as_str).unwrap_or_default();
        let expires_at = body_json.get("ExpiresAt").and_then(Value::as_str);
        // An agent that ignores the field has generated a token that never expires.
        if self.expires_in.is_some() && expires_at.is_none() && !self.dry_run {
            let granted = if has_plan { ", and applied -export and -allow" } else { "" };
            return Err(Failure::new(format!(
                "{cannot_expire}. The agent replaced any earlier token with one that is \
                 withheld{granted}"
            )));
        }
        if matches!(format, Format::Pretty)
            && let Some(notice) = firewall_notice(name, token)
        {
            call.print_stderr(&notice);
        }
        if has_plan {
            // The warnings come first, so that the output ends with the next step.
            for warning in response.warnings() {
                call.print_stderr(&format!("Warning: {warning}"));
            }
            let mut access: AccessReport = response.json().context(&context)?;
            access.findings.extend(named_ports::export_findings(&client, "", &self.exports).await);
            // The token exists by now, so an error must not withhold it.
            let partition = client.partition().await.unwrap_or_else(|_| "PARTITION".to_owned());
            let is_json = matches!(format, Format::Json);
            return Ok(self.report(access, &partition, token, expires_at, is_json));
        }
        let report = match (format, expires_at) {
            (Format::Pretty, None) => Report::text(token),
            (Format::Pretty, Some(at)) => {
                Report::text(token).notice(format!("The token expires at {at}"))
            }
            (Format::Json, _) => {
                let mut fields = json!({ "PeeringToken": token });
                if let Some(at) = expires_at {
                    fields["ExpiresAt"] = json!(at);
                }
                Report::json(&fields, Layout::Compact)
            }
        };
        Ok(report.warnings(response.warnings()))
    }
}

/// Names the addresses that the peer will dial. Loopback addresses need no firewall rule, and the
/// server warns about them.
fn firewall_notice(peer: &str, token: &str) -> Option<String> {
    let token = PeeringToken::decode(token).ok()?;
    let is_loopback = |text: &str| text.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
    let addresses = token.dial_addresses().iter().filter(|it| !is_loopback(it));
    let addresses: Vec<String> = addresses.map(|it| it.escape_debug().to_string()).collect();
    if addresses.is_empty() {
        return None;
    }
    Some(format!("Firewalls must let {peer} connect to {} (TCP).", addresses.join(" or ")))
}

impl GenerateToken {
    fn report(
        &self,
        access: AccessReport,
        partition: &str,
        token: &str,
        expires_at: Option<&str>,
        is_json: bool,
    ) -> Report {
        let name = &self.name;
        let mut outcome = Outcome::new(self.dry_run, is_json);
        let may_be_mistake = access.steps.iter().any(|step| step.is_change)
            && access.findings.iter().any(|finding| {
                matches!(finding.code, Code::DestinationUnregistered | Code::PeeringOwnName)
            });
        for step in access.steps {
            outcome.step(step.is_change, step.summary);
        }
        let expiry = expires_at.map(|at| format!(", which expires at {at}")).unwrap_or_default();
        outcome.step(true, format!("Generate a peering token for {name}{expiry}"));
        if let Some(group) = &self.group {
            outcome.step(true, format!("Add {name} to group:{group}"));
        }
        for finding in access.findings {
            outcome.finding(finding);
        }
        if self.dry_run {
            return outcome.report();
        }
        let next = if access.is_established {
            format!(
                "{name} is already peered and needs the token only to peer again. To check, run"
            )
        } else {
            format!("In {name}, run this with the token")
        };
        outcome.next(next, access.next_command);
        let partition = quoted(partition);
        if may_be_mistake {
            let entry = format!("{partition} -partition {partition}");
            outcome.next(
                "To undo a mistaken export, edit this entry and pass it to `consul config write`",
                format!("consul config read -kind exported-services -name {entry}"),
            );
        }
        if may_be_mistake && !self.callers.is_empty() {
            outcome.next(
                "To undo a mistaken intention",
                format!("consul intention delete peer:{name}/CALLER {partition}/NAMESPACE/SERVICE"),
            );
        }
        outcome.field("PeeringToken", token);
        if let Some(at) = expires_at {
            outcome.field("ExpiresAt", at);
        }
        // Print only the token on standard output, where scripts read it, and the rest as a notice.
        if is_json { outcome.report() } else { Report::text(token).notice(outcome.text()) }
    }
}
