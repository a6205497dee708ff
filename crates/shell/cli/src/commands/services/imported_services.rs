//! `consul services imported-services`.

use serde::Deserialize;
use serde_json::Value;

use super::wants_json;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct ImportedServices {
    http: ClientFlags,
    format: String,
}

/// An entry of `/v1/imported-services`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
struct Row {
    service: String,
    partition: String,
    namespace: String,
    source_peer: String,
    source_partition: String,
}

impl Verb for ImportedServices {
    const PAGE: Page = Page {
        path: "services imported-services",
        synopsis: "List services imported from peers",
        usage: &["[options]"],
        about: &[
            "List the services that this cluster imports, and the peer or partition that each \
             comes from.",
            "$ consul services imported-services",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSP);
        set.string(&mut self.format, "format", super::FORMAT);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let json = wants_json(&self.format)?;
        let client = call.client(&self.http)?;
        let reading = "Error reading imported services";
        let answer = client.get("/v1/imported-services").send_ok().await.doing(reading)?;
        let rows: Option<Vec<Row>> = answer.json().doing(reading)?;
        let rows = rows.unwrap_or_default();
        if rows.is_empty() {
            return Ok(Report::text("No imported services found"));
        }
        if json {
            let rows: Value = answer.value().doing(reading)?;
            return Ok(Report::json(&rows, Layout::Indented("    ")));
        }
        Ok(Report::text(table(rows)))
    }
}

fn table(rows: Vec<Row>) -> String {
    // Only clusters with tenancy support return these fields.
    let partitions = rows.iter().any(|row| {
        [&row.partition, &row.namespace, &row.source_partition].iter().any(|name| !name.is_empty())
    });
    let place = |name: String| if name.is_empty() { "default".to_owned() } else { name };
    let mut cells = vec![if partitions {
        ["Service", "Partition", "Namespace", "Source Peer", "Source Partition"]
            .map(str::to_owned)
            .to_vec()
    } else {
        ["Service", "Source Peer"].map(str::to_owned).to_vec()
    }];
    cells.extend(rows.into_iter().map(|row| {
        if partitions {
            let (partition, namespace) = (place(row.partition), place(row.namespace));
            [row.service, partition, namespace, row.source_peer, place(row.source_partition)]
                .to_vec()
        } else {
            [row.service, row.source_peer].to_vec()
        }
    }));
    columns::table(cells)
}
