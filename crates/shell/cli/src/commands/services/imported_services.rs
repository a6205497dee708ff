//! `consul services imported-services`.

use serde::Deserialize;
use serde_json::Value;

use super::is_json_format;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct ImportedServices {
    http: ClientFlags,
    format: String,
}

/// An entry of `/v1/imported-services`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
struct ImportedService {
    service: String,
    partition: String,
    namespace: String,
    source_peer: String,
    source_partition: String,
}

impl Subcommand for ImportedServices {
    const PAGE: HelpPage = HelpPage {
        path: "services imported-services",
        synopsis: "List services imported from peers",
        usage: &["[options]"],
        about: &[
            "List the services that this cluster imports, and the peer or partition that exports \
             each service.",
            "$ consul services imported-services",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_PARTITION);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let json = is_json_format(&self.format)?;
        let client = call.client(&self.http)?;
        let context = "Error reading imported services";
        let response = client.get("/v1/imported-services").send_ok().await.context(context)?;
        let rows: Option<Vec<ImportedService>> = response.json().context(context)?;
        let rows = rows.unwrap_or_default();
        if rows.is_empty() {
            return Ok(Report::text("No imported services found"));
        }
        if json {
            let rows: Value = response.value().context(context)?;
            return Ok(Report::json(&rows, Layout::Indented("    ")));
        }
        Ok(Report::text(format_table(rows)))
    }
}

fn format_table(rows: Vec<ImportedService>) -> String {
    // Only clusters with tenancy support return partitions and namespaces, so show those columns
    // only if present.
    let show_tenancy = rows.iter().any(|row| {
        [&row.partition, &row.namespace, &row.source_partition].iter().any(|name| !name.is_empty())
    });
    let or_default = |name: String| if name.is_empty() { "default".to_owned() } else { name };
    let mut cells = vec![if show_tenancy {
        ["Service", "Partition", "Namespace", "Source Peer", "Source Partition"]
            .map(str::to_owned)
            .to_vec()
    } else {
        ["Service", "Source Peer"].map(str::to_owned).to_vec()
    }];
    cells.extend(rows.into_iter().map(|row| {
        if show_tenancy {
            let partition = or_default(row.partition);
            let namespace = or_default(row.namespace);
            [row.service, partition, namespace, row.source_peer, or_default(row.source_partition)]
                .to_vec()
        } else {
            [row.service, row.source_peer].to_vec()
        }
    }));
    columns::table(cells)
}
