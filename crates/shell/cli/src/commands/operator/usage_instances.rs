//! `consul operator usage instances`.

use std::{cmp::Reverse, collections::BTreeMap};

use model::byte_size::ByteSize;
use serde::Deserialize;
use state::query::{PartitionUsage, StoredSize};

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
    by_partition: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct UsageResponse {
    usage: BTreeMap<String, Usage>,
    /// `None` unless requested, and from an agent before 0.7.0.
    partitions: Option<Vec<PartitionUsage>>,
    #[serde(default, rename = "ResultsFilteredByACLs")]
    is_filtered: bool,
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
        let by_partition = "Show the rows and bytes that each partition stores instead, largest \
            first. With operator:read in the default partition, all partitions are listed.";
        set.switch(&mut self.by_partition, "by-partition", by_partition);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.billable && self.connect {
            return Err(Failure::new("Cannot specify both -billable and -connect flags"));
        }
        if self.by_partition && (self.billable || self.connect || self.all_datacenters) {
            return Err(Failure::new(
                "Cannot combine -by-partition with -billable, -connect or -all-datacenters",
            ));
        }
        let client = call.client(&self.http)?;
        let request = client.get("/v1/operator/usage");
        let request = if self.all_datacenters { request.query("global", "") } else { request };
        let request = if self.by_partition { request.query("by-partition", "") } else { request };
        let UsageResponse { usage, partitions, is_filtered } =
            request.fetch().await.context("Error fetching usage information")?;
        if self.by_partition {
            return partition_report(partitions, is_filtered);
        }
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

fn partition_report(
    partitions: Option<Vec<PartitionUsage>>,
    is_filtered: bool,
) -> Result<Report, Failure> {
    let partitions = partitions.ok_or_else(|| {
        Failure::new(
            "The agent does not report usage by partition; upgrade it to Proconsul 0.7.0 or later",
        )
    })?;
    let mut rows = vec![row([&"Partition", &"Kind", &"Rows", &"Size"])];
    for PartitionUsage { partition, total, kinds } in &partitions {
        let mut sizes: Vec<(&str, &StoredSize)> =
            kinds.iter().map(|(kind, size)| (&**kind, size)).collect();
        sizes.sort_by_key(|(_, size)| Reverse(size.bytes));
        for (kind, size) in [("total", total)].into_iter().chain(sizes) {
            rows.push(row([partition, &kind, &size.rows, &ByteSize(size.bytes)]));
        }
    }
    let report = Report::text(format_table(rows));
    let omitted = "Other partitions are omitted; they need operator:read in the default partition";
    Ok(if is_filtered { report.notice(omitted) } else { report })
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
