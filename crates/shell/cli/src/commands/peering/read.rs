//! `consul peering read`.

use std::fmt::{Error, Write};
use std::time::{Duration, Instant};

use model::peering::headers;
use model::{Peering, Timestamp};
use serde::Deserialize;
use syntax::duration::GoDuration;
use syntax::gotime::GoTime;

use super::terms::TermsDetails;
use super::{Format, not_found_error, parse_format, require_flag, tunnel};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, Response};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::output::terminal;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Read {
    http: ClientFlags,
    name: String,
    format: String,
    wait: String,
    timeout: Option<GoDuration>,
}

/// Maximum number of offered services that the text format names.
const MAX_OFFERED_NAMES: usize = 20;
/// Polling interval for `-wait`.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum timeout of each request, even if `-timeout` would expire sooner.
const MIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const DEFAULT_TIMEOUT: GoDuration = GoDuration::from_secs(30);

impl Subcommand for Read {
    const PAGE: HelpPage = HelpPage {
        path: "peering read",
        synopsis: "Show the details of a peering",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Show the state of a peering, details of the peer cluster such as its group and trust \
             domain, and statistics for the replication stream. The command fails if the peering \
             does not exist.",
            "$ consul peering read -name cluster-02",
            "With -wait=synced, the command waits until both clusters have received all of each \
             other's exported services, and for the tunnel of an outbound-only cluster. It fails \
             if this takes longer than -timeout:",
            "$ consul peering read -name cluster-02 -wait=synced -timeout=30s",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", super::NAME_HELP);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
        set.string(
            &mut self.wait,
            "wait",
            "Condition to wait for before showing the peering. The only supported value is \
             synced.",
        );
        set.duration_with_days(
            &mut self.timeout,
            "timeout",
            "Maximum time to wait for the -wait condition. Default: 30s.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = require_flag(&self.name, "name")?;
        let format = parse_format(&self.format)?;
        if !["", "synced"].contains(&self.wait.as_str()) {
            return Err(Failure::new("Invalid -wait, the only supported value is \"synced\""));
        }
        let client = call.client(&self.http)?;
        let response = match self.wait.as_str() {
            "" => super::fetch_peering(&client, name)
                .await
                .context(READ_ERROR_CONTEXT)?
                .ok_or_else(|| not_found_error(name))?,
            _ => self.wait_until_synced(&client, name).await?,
        };
        if format == Format::Json {
            let response = fetch_details(&client, name).await?;
            return Ok(Report::json(
                &response.value().context(READ_ERROR_CONTEXT)?,
                Layout::Compact,
            ));
        }
        let peering: Peering = response.json().context(READ_ERROR_CONTEXT)?;
        let text = format_peering(&peering).context(READ_ERROR_CONTEXT)?;
        let mut text = text + &format_freshness(&response);
        // Only a response with this header has details.
        if response.header(headers::SYNCED).is_some() {
            let details = fetch_details(&client, name).await?;
            text += &details.json::<PeerIdentity>().context(READ_ERROR_CONTEXT)?.lines();
            text += &details.json::<TermsDetails>().context(READ_ERROR_CONTEXT)?.lines();
            text.extend(tunnel::summary(&details).as_ref().map(tunnel::format));
        }
        Ok(Report::text(text))
    }
}

impl Read {
    /// Polls until the peering is synced or `-timeout` expires.
    async fn wait_until_synced(&self, client: &Client, name: &str) -> Result<Response, Failure> {
        let timeout = self.timeout.unwrap_or(DEFAULT_TIMEOUT).to_std().unwrap_or_default();
        let started = Instant::now();
        let mut proof_request = u64::MAX;
        loop {
            let request = client
                .get(&super::api_path(name))
                .query("verify", "true")
                .query("details", "")
                .send_optional();
            // Give the request time to complete, even if the overall timeout has almost expired.
            let remaining = timeout.saturating_sub(started.elapsed()).max(MIN_REQUEST_TIMEOUT);
            let response = tokio::time::timeout(remaining, request).await;
            let response = response.map_err(|_| {
                Failure::new(format!("{READ_ERROR_CONTEXT}: timed out waiting for the agent"))
            })?;
            let response =
                response.context(READ_ERROR_CONTEXT)?.ok_or_else(|| not_found_error(name))?;
            // Wait for the earliest verification request that this command triggered. Take the
            // minimum, because request numbers restart when the agent restarts.
            proof_request = proof_request
                .min(numeric_header(&response, headers::VERIFY_REQUESTED).unwrap_or(u64::MAX));
            let problem = tunnel::summary(&response).and_then(|summary| summary.problem);
            let is_synced = is_synced(&response, proof_request);
            if is_synced && problem.is_none() {
                return Ok(response);
            }
            if started.elapsed() >= timeout {
                return Err(Failure::new(match problem.filter(|_| is_synced) {
                    Some(problem) => format!("Peering {name} has no working tunnel: {problem}"),
                    None => not_synced_message(name, &response),
                }));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The names besides its own under which a peer is known, in the details of a peering.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct PeerIdentity {
    pub(super) group: Option<String>,
    pub(super) trust_domain: Option<String>,
}

impl PeerIdentity {
    fn lines(&self) -> String {
        let line = |(label, value): (&str, &Option<String>)| {
            Some(format!("{label:<14}{}\n", terminal::escape_cell(value.as_ref()?)))
        };
        let fields = [("Group:", &self.group), ("Trust Domain:", &self.trust_domain)];
        fields.into_iter().filter_map(line).collect()
    }
}

const READ_ERROR_CONTEXT: &str = "Error reading peering";

/// Fetches the peering again, with Proconsul's additional fields.
async fn fetch_details(client: &Client, name: &str) -> Result<Response, Failure> {
    let request = client.get(&super::api_path(name)).query("details", "");
    request.send_optional().await.context(READ_ERROR_CONTEXT)?.ok_or_else(|| not_found_error(name))
}

/// Returns `true` if both clusters are in sync. If the peer supports freshness verification, it
/// must also have completed verification request number `proof_request` or a later request.
fn is_synced(response: &Response, proof_request: u64) -> bool {
    let is_verified = numeric_header(response, headers::VERIFY_COMPLETED)
        .is_none_or(|proved_request| proved_request >= proof_request);
    response.header(headers::SYNCED) == Some("true") && is_verified
}

fn numeric_header(response: &Response, header: &str) -> Option<u64> {
    response.header(header)?.parse().ok()
}

/// Formats the freshness and sync status of imported data from Proconsul's response headers.
/// Returns an empty string if the headers are absent.
fn format_freshness(response: &Response) -> String {
    let mut lines = String::new();
    let age = response.header(headers::AGE).and_then(|age| age.parse().ok());
    if let (Some(freshness), Some(age)) = (response.header(headers::FRESHNESS), age) {
        let age = GoDuration(i64::saturating_mul(age, 1_000_000));
        lines += &format!("Freshness:    {freshness} {age} ago");
        if let Some(index) = response.header(headers::INDEX) {
            lines += &format!(", at index {index}");
        }
        lines.push('\n');
    }
    if let Some(synced) = response.header(headers::SYNCED) {
        lines += &format!("Synced:       {synced}\n");
    }
    if let Some(trouble) = response.header(headers::TROUBLE) {
        lines += &format!("Trouble:      {trouble}\n");
    }
    lines
}

fn not_synced_message(name: &str, response: &Response) -> String {
    let state = response.header(headers::STATE).unwrap_or("in an unknown state");
    let mut text = format!("Peering {name} is {state} and not synced");
    if let Some(trouble) = response.header(headers::TROUBLE) {
        text += &format!(": {trouble}");
    }
    text
}

/// Formats the peering in Consul's layout, which ends with an empty line.
fn format_peering(peering: &Peering) -> Result<String, Error> {
    let mut out = String::new();
    writeln!(out, "Name:         {}\nID:           {}", peering.name, peering.id)?;
    if !peering.partition.is_empty() && &*peering.partition != "default" {
        writeln!(out, "Partition:    {}", peering.partition)?;
    }
    if let Some(deleted) = peering.deleted_at {
        let whole_seconds =
            GoTime::from_unix_nanos(deleted.0 - deleted.0.rem_euclid(1_000_000_000));
        writeln!(out, "DeletedAt:    {}", whole_seconds.rfc3339())?;
    }
    writeln!(out, "State:        {}", peering.state)?;
    if !peering.meta.is_empty() {
        writeln!(out, "Meta:")?;
    }
    for (key, value) in &peering.meta {
        writeln!(out, "    {}={}", terminal::escape_cell(key), terminal::escape_cell(value))?;
    }
    writeln!(out, "\nPeer ID:               {}", terminal::escape_cell(&peering.peer_id))?;
    writeln!(out, "Peer Servers Name:      {}", terminal::escape_cell(&peering.peer_server_name))?;
    writeln!(out, "Peer CA Pems:          {}", peering.peer_ca_pems.len())?;
    if !peering.peer_server_addresses.is_empty() {
        writeln!(out, "Peer Servers Addresses:")?;
    }
    for address in &peering.peer_server_addresses {
        write!(out, "    {}", terminal::escape_cell(address))?;
    }
    let status = &peering.stream_status;
    writeln!(out, "\nImported Services: {}", status.imported_services.len())?;
    if !status.offered_services.is_empty() {
        let count = status.offered_services.len();
        let names = status.offered_services.iter().take(MAX_OFFERED_NAMES);
        let names: Vec<_> = names.map(|name| terminal::escape_cell(name)).collect();
        let more = if count > MAX_OFFERED_NAMES { ", ..." } else { "" };
        writeln!(out, "Offered Services:  {count} ({}{more})", names.join(", "))?;
    }
    writeln!(out, "Exported Services: {}", status.exported_services.len())?;
    writeln!(out, "\nLast Heartbeat:    {}", format_timestamp(status.last_heartbeat))?;
    writeln!(out, "Last Send:         {}", format_timestamp(status.last_send))?;
    writeln!(out, "Last Receive:      {}", format_timestamp(status.last_receive))?;
    writeln!(out, "\nCreate Index: {}", peering.create_index)?;
    writeln!(out, "Modify Index: {}", peering.modify_index)?;
    Ok(out)
}

fn format_timestamp(timestamp: Option<Timestamp>) -> String {
    timestamp.map_or_else(
        || "<nil>".to_owned(),
        |timestamp| GoTime::from_unix_nanos(timestamp.0).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::format_peering;

    #[test]
    fn shows_deletion_time_and_addresses_on_one_line() {
        let peering = serde_json::from_value(serde_json::json!({
            "ID": "i", "Name": "n", "State": "DELETING", "Partition": "team",
            "DeletedAt": "2026-11-22T21:06:24.5Z",
            "PeerServerAddresses": ["a:1", "b:2"],
        }));
        let text = format_peering(&peering.unwrap()).unwrap();
        assert!(text.starts_with(
            "Name:         n\nID:           i\nPartition:    team\n\
             DeletedAt:    2026-11-22T21:06:24Z\nState:        DELETING\n\n"
        ));
        assert!(text.contains("Peer Servers Addresses:\n    a:1    b:2\nImported Services: 0\n"));
    }
}
