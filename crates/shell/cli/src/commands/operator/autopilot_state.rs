//! `consul operator autopilot state`.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde::Deserialize;
use serde_json::Value;
use syntax::strconv::quote;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::output::terminal;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

pub(crate) struct AutopilotState {
    http: ClientFlags,
    format: String,
}

impl Default for AutopilotState {
    fn default() -> Self {
        Self { http: ClientFlags::default(), format: "pretty".to_owned() }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
struct State {
    healthy: bool,
    failure_tolerance: u64,
    optimistic_failure_tolerance: u64,
    leader: String,
    voters: Option<Vec<String>>,
    read_replicas: Option<Vec<String>>,
    servers: BTreeMap<String, Server>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
struct Server {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    address: String,
    version: String,
    status: String,
    node_type: String,
    node_status: String,
    healthy: bool,
    last_contact: String,
    last_term: u64,
    last_index: u64,
    read_replica: bool,
    unhealthy_reason: Option<String>,
    removal: Option<String>,
    meta: Option<BTreeMap<String, String>>,
}

impl Subcommand for AutopilotState {
    const PAGE: HelpPage = HelpPage {
        path: "operator autopilot state",
        synopsis: "Show server health and failure tolerance",
        usage: &["[options]"],
        about: &[
            "Show the health of each server, and how many servers can fail before the cluster \
             loses quorum.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.string(&mut self.format, "format", "Output format: pretty (default) or json.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let state: Value = client
            .get("/v1/operator/autopilot/state")
            .fetch()
            .await
            .context("Error querying Autopilot state")?;
        match self.format.as_str() {
            "json" => Ok(Report::json(&state, Layout::Indented("    "))),
            "pretty" => {
                let state: State =
                    serde_json::from_value(state).context("Error querying Autopilot state")?;
                Ok(Report::text(state.to_text()))
            }
            other => Err(Failure::new(format!("Unknown format: {other}"))),
        }
    }
}

impl State {
    fn to_text(&self) -> String {
        let mut text = String::new();
        // Writing to a String does not fail.
        let _ = write!(
            text,
            "Healthy:                      {}\n\
             Failure Tolerance:            {}\n\
             Optimistic Failure Tolerance: {}\n\
             Leader:                       {}\n\
             Voters:\n",
            self.healthy, self.failure_tolerance, self.optimistic_failure_tolerance, self.leader,
        );
        let list = |ids: &Option<Vec<String>>| -> String {
            ids.iter().flatten().map(|id| format!("   {id}\n")).collect()
        };
        text.push_str(&list(&self.voters));
        if self.read_replicas.as_ref().is_some_and(|replicas| !replicas.is_empty()) {
            text.push_str("Read Replicas:\n");
            text.push_str(&list(&self.read_replicas));
        }
        text.push_str("Servers:\n");
        self.servers.values().for_each(|server| server.append_details(&mut text));
        text
    }
}

impl Server {
    fn append_details(&self, text: &mut String) {
        let healthy = self.healthy.to_string();
        let term = self.last_term.to_string();
        let index = self.last_index.to_string();
        let _ = writeln!(text, "   {}", self.id);
        for (name, value) in [
            ("Name", &self.name),
            ("Address", &self.address),
            ("Version", &self.version),
            ("Status", &self.status),
            ("Node Type", &self.node_type),
            ("Node Status", &self.node_status),
            ("Healthy", &healthy),
            ("Last Contact", &self.last_contact),
            ("Last Term", &term),
            ("Last Index", &index),
        ] {
            let value = terminal::escape_cell(value);
            let _ = writeln!(text, "      {:<17}{value}", format!("{name}:"));
        }
        for (name, value) in [("Reason:", &self.unhealthy_reason), ("Removal:", &self.removal)] {
            if let Some(value) = value {
                let _ = writeln!(text, "      {name:<17}{}", terminal::escape_cell(value));
            }
        }
        if self.read_replica {
            text.push_str("      Read Replica:    true\n");
        }
        let meta = self.meta.iter().flatten();
        for (position, (name, value)) in meta.enumerate() {
            if position == 0 {
                text.push_str("      Meta\n");
            }
            let _ = writeln!(text, "         {}: {}", quote(name), quote(value));
        }
    }
}
