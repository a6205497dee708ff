//! `consul operator usage instances`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns::wide_table;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct UsageInstances {
    http: ClientFlags,
    billable: bool,
    connect: bool,
    all_datacenters: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UsageResponse {
    usage: BTreeMap<String, Usage>,
}

/// Usage counts of one datacenter.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Usage {
    #[serde(default)]
    nodes: u64,
    #[serde(default)]
    services: u64,
    #[serde(default)]
    connect_service_instances: BTreeMap<String, u64>,
    #[serde(default)]
    billable_service_instances: u64,
}

impl Subcommand for UsageInstances {
    const PAGE: HelpPage = HelpPage {
        path: "operator usage instances",
        synopsis: "Count nodes, services and service instances",
        usage: &["[options]"],
        about: &["Show the number of nodes, services and service instances. Billable instances \
             exclude service mesh proxies, gateways and the Consul servers."],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.switch(&mut self.billable, "billable", "Show only billable service instances.");
        set.switch(&mut self.connect, "connect", "Show only service mesh instances.");
        let all = "Show usage for all datacenters instead of only the agent's datacenter.";
        set.switch(&mut self.all_datacenters, "all-datacenters", all);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.billable && self.connect {
            return Err(Failure::new("Cannot specify both -billable and -connect flags"));
        }
        let client = call.client(&self.http)?;
        let request = client.get("/v1/operator/usage");
        let request = if self.all_datacenters { request.query("global", "") } else { request };
        let UsageResponse { usage } =
            request.fetch().await.context("Error fetching usage information")?;
        let mut parts = Vec::new();
        if !self.connect {
            let total: u64 = usage.values().map(|counts| counts.billable_service_instances).sum();
            parts.push(format!("Billable Service Instances Total: {total}"));
            parts.extend(usage.iter().map(|(datacenter, counts)| {
                let count = counts.billable_service_instances;
                format!("{datacenter} Billable Service Instances: {count}")
            }));
            parts.push("\nBillable Services".to_owned());
            parts.push(billable_table(&usage, self.all_datacenters) + "\n");
            parts.push("\nNodes".to_owned());
            parts.push(nodes_table(&usage) + "\n\n");
        }
        if !self.billable {
            parts.push("Connect Services".to_owned());
            parts.push(mesh_table(&usage, self.all_datacenters));
        }
        Ok(Report::blocks(parts))
    }
}

/// Formats a table, trimming trailing whitespace.
fn format_table(rows: Vec<Vec<String>>) -> String {
    let text = wide_table(rows);
    let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    lines.join("\n").trim().to_owned()
}

fn row<const N: usize>(cells: [&dyn std::fmt::Display; N]) -> Vec<String> {
    cells.iter().map(ToString::to_string).collect()
}

fn billable_table(usage: &BTreeMap<String, Usage>, show_datacenters: bool) -> String {
    let mut rows = vec![row([&"Datacenter", &"Services", &"Service instances"])];
    let mut services = 0;
    let mut instances = 0;
    for (datacenter, counts) in usage {
        rows.push(row([datacenter, &counts.services, &counts.billable_service_instances]));
        services += counts.services;
        instances += counts.billable_service_instances;
    }
    if show_datacenters {
        rows.push(Vec::new());
        rows.push(row([&"Total", &services, &instances]));
    } else {
        rows.iter_mut().for_each(|row| drop(row.remove(0)));
    }
    format_table(rows)
}

fn mesh_table(usage: &BTreeMap<String, Usage>, show_datacenters: bool) -> String {
    let mut rows = vec![row([&"Datacenter", &"Type", &"Service instances"])];
    let mut total = 0;
    for (datacenter, counts) in usage {
        for (kind, count) in &counts.connect_service_instances {
            rows.push(row([datacenter, kind, count]));
            total += count;
        }
    }
    if show_datacenters {
        rows.push(Vec::new());
        rows.push(row([&"Total", &"", &total]));
    } else {
        rows.iter_mut().for_each(|row| drop(row.remove(0)));
    }
    format_table(rows)
}

fn nodes_table(usage: &BTreeMap<String, Usage>) -> String {
    let mut rows = vec![row([&"Datacenter", &"Count"])];
    rows.extend(usage.iter().map(|(datacenter, counts)| row([datacenter, &counts.nodes])));
    rows.push(Vec::new());
    rows.push(row([&"Total", &usage.values().map(|counts| counts.nodes).sum::<u64>()]));
    format_table(rows)
}
