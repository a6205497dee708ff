//! `consul peering generate-token`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Format, parse_format, require_flag};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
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
            "If the other cluster cannot reach the servers at their advertised addresses, \
             specify addresses that it can reach:",
            "$ consul peering generate-token -name cluster-02 -server-external-addresses \
             lb.example.com:8503",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", super::NAME_HELP);
        set.pairs(&mut self.meta, "meta", super::META_HELP);
        set.string(
            &mut self.external_addresses,
            "server-external-addresses",
            "Comma-separated list of host:port addresses at which the other cluster can reach \
             this cluster's servers, such as the address of a load balancer. The token contains \
             these addresses instead of the servers' advertised addresses.",
        );
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = require_flag(&self.name, "name")?;
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let mut body = json!({ "PeerName": name });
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
        let context = format!("Error generating peering token for {name}");
        let response = client.post("/v1/peering/token").json(&body).send_ok().await;
        let response = response.context(&context)?;
        let body_json: Value = response.value().context(&context)?;
        let token = body_json.get("PeeringToken").and_then(Value::as_str).unwrap_or_default();
        let report = match format {
            Format::Pretty => Report::text(token),
            Format::Json => Report::json(&json!({ "PeeringToken": token }), Layout::Compact),
        };
        Ok(report.warnings(response.warnings()))
    }
}
