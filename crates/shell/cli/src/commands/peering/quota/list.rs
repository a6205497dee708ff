//! `consul peering quota list`.

use model::import_quota::{LimitUsage, QuotaStatus};
use serde::{Deserialize, Serialize};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::peering::{FORMAT_HELP, Format, parse_format};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct List {
    http: ClientFlags,
    format: String,
}

/// The part of a peering's details that concerns quotas.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PeeringQuotas {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<String>,
    import_quota: Option<QuotaStatus>,
    export_quota: Option<QuotaStatus>,
    #[serde(default)]
    state: model::PeeringState,
}

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "peering quota list",
        synopsis: "Show each peering's quota usage",
        usage: &["[options]"],
        about: &[
            "Show how much of its import quota each peering uses, and which services exceed it. \
             If a peer reports its own quota, a second row shows how much of that this cluster's \
             exports use. Requires peering:read.",
            "$ consul peering quota list",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let context = "Error listing peerings";
        let request = client.get("/v1/peerings").query("details", "");
        let peerings: Vec<PeeringQuotas> = request.fetch().await.context(context)?;
        if format == Format::Json {
            let value = serde_json::to_value(peerings).context(context)?;
            return Ok(Report::json(&value, Layout::Compact));
        }
        if peerings.is_empty() {
            return Ok(Report::text("There are no peering connections."));
        }
        let mut table = vec![["Peer", "Direction", "Usage", "Status"].map(str::to_owned).to_vec()];
        for peering in &peerings {
            table.push(peering.row("import", peering.import_quota.as_ref()));
            table.extend(peering.export_quota.iter().map(|it| peering.row("export", Some(it))));
        }
        Ok(Report::text(columns::table(table)))
    }
}

impl PeeringQuotas {
    fn row(&self, direction: &str, quota: Option<&QuotaStatus>) -> Vec<String> {
        let name = match &self.partition {
            Some(partition) => format!("{partition}/{}", self.name),
            None => self.name.clone(),
        };
        let status = match quota {
            // The status is unknown without an active stream, because only the stream shows what
            // the peer wants to export.
            _ if self.state != model::PeeringState::Active => format!("unknown: {}", self.state),
            None => "unknown: not reported".to_owned(),
            Some(QuotaStatus { rejected: Some(rejected), .. }) => format!("exceeded by {rejected}"),
            Some(QuotaStatus { throttled: true, .. }) => "throttled".to_owned(),
            Some(quota) if quota.limit_usage().iter().any(LimitUsage::is_nearly_full) => {
                "80% or more used".to_owned()
            }
            Some(_) => "ok".to_owned(),
        };
        let usage = quota.map_or_else(|| "-".to_owned(), ToString::to_string);
        vec![name, direction.to_owned(), usage, status]
    }
}
