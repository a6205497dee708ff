//! `consul peering list`.

use std::time::{SystemTime, UNIX_EPOCH};

use model::{Peering, PeeringState, Timestamp, peering::TunnelSummary, tenancy::ALL_PARTITIONS};
use serde::Deserialize;
use serde_json::Value;
use troubleshoot::commands::tenancy_flag;

use super::terms::TermsDetails;
use super::{Format, parse_format};
use crate::client::flags::{ClientFlags, FlagGroups};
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

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "peering list",
        synopsis: "List peerings",
        usage: &["[options]"],
        about: &[
            "List this cluster's peerings with their state and the number of imported and \
             exported services. The list includes only the peerings that your ACL token has \
             permission to read.",
            "$ consul peering list",
            "To list the peerings of all partitions:",
            "$ consul peering list -partition '*'",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let context = "Error listing peerings";
        let request = client.get("/v1/peerings").query("details", "");
        let response = request.send_ok().await.context(context)?;
        if format == Format::Json {
            let mut rows: Vec<Value> = response.json().context(context)?;
            rows.sort_by(|a, b| a["Name"].as_str().cmp(&b["Name"].as_str()));
            return Ok(Report::json(&rows.into(), Layout::Compact));
        }
        let troubles: Vec<PeeringLastError> = response.json().context(context)?;
        let mut peerings: Vec<Peering> = response.json().context(context)?;
        if peerings.is_empty() {
            return Ok(Report::text("There are no peering connections."));
        }
        peerings.sort_by(|a, b| (&a.name, &a.partition).cmp(&(&b.name, &b.partition)));
        let heading = ["Name", "State", "Imported Svcs", "Exported Svcs", "Meta"];
        let rows = peerings.iter().map(row);
        let mut table: Vec<Vec<String>> =
            std::iter::once(heading.map(str::to_owned)).chain(rows).map(Vec::from).collect();
        // Add a partition column for `-partition=*`, because peering names are unique only within a
        // partition.
        if self.http.partition.as_deref() == Some(ALL_PARTITIONS) {
            let names = peerings.iter().map(|peering| &*peering.partition);
            for (row, partition) in table.iter_mut().zip(std::iter::once("Partition").chain(names))
            {
                row.insert(1, partition.to_owned());
            }
        }
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = Timestamp(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX));
        let terms = troubles.iter().flat_map(|it| it.terms.notices(&it.name, now));
        let notices = troubles.iter().filter_map(PeeringLastError::to_notice).chain(terms);
        Ok(notices.fold(Report::text(columns::table(table)), Report::notice))
    }
}

/// A peering's last error (the `Trouble` field, a Proconsul extension), with its name, partition,
/// state and terms.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PeeringLastError {
    name: String,
    #[serde(default)]
    partition: String,
    #[serde(default)]
    state: PeeringState,
    #[serde(default)]
    trouble: Option<String>,
    #[serde(default)]
    tunnel: Option<TunnelSummary>,
    #[serde(flatten)]
    terms: TermsDetails,
}

impl PeeringLastError {
    /// Returns a notice about the peering's last error or its missing tunnel. That is not a table
    /// column, because the columns must match Consul's.
    fn to_notice(&self) -> Option<String> {
        let Self { name, partition, state, trouble, tunnel, .. } = self;
        let no_tunnel = || Some(tunnel.as_ref()?.problem?.to_string());
        let trouble = trouble.clone().or_else(no_tunnel)?;
        let trouble = trouble.split_whitespace().collect::<Vec<_>>().join(" ");
        let partition_flag = tenancy_flag("partition", partition);
        Some(format!(
            "{name} is {state}: {trouble}; see consul peering doctor{partition_flag} -name {name}"
        ))
    }
}

fn row(peering: &Peering) -> [String; 5] {
    let meta: Vec<String> =
        peering.meta.iter().map(|(key, value)| format!("{key}={value}")).collect();
    [
        peering.name.to_string(),
        peering.state.to_string(),
        peering.stream_status.imported_services.len().to_string(),
        peering.stream_status.exported_services.len().to_string(),
        meta.join(","),
    ]
}
