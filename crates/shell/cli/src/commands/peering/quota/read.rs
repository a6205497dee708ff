//! `consul peering quota read`.

use model::{
    byte_size::ByteSize,
    import_quota::{ImportLimits, QuotaOverview},
};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::peering::{FORMAT_HELP, Format, parse_format};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Read {
    http: ClientFlags,
    format: String,
}

impl Subcommand for Read {
    const PAGE: HelpPage = HelpPage {
        path: "peering quota read",
        synopsis: "Show the configured import quotas",
        usage: &["[options]"],
        about: &[
            "Show the default limits of a peering, their overrides, and the limits and usage of \
             all peerings together. Requires operator:read.",
            "$ consul peering quota read",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let overview = super::fetch_overview(&call.client(&self.http)?).await?;
        let report = if format == Format::Json {
            let value = serde_json::to_value(&overview).context("Error encoding import quotas")?;
            Report::json(&value, Layout::Compact)
        } else {
            Report::text(table(&overview))
        };
        Ok(report.warnings(overview.warning().as_deref().into_iter()))
    }
}

fn table(overview: &QuotaOverview) -> String {
    let QuotaOverview { config, total_usage, unmatched_overrides } = overview;
    let heading = ["Scope", "Instances", "Bytes", "Bytes per second"].map(str::to_owned).to_vec();
    let mut rows = vec![heading, row("default", config.default_limits(), "unlimited")];
    for own in &config.overrides {
        let name = own.to_string();
        let remark = if unmatched_overrides.contains(&name) { " (no peering)" } else { "" };
        rows.push(row(&format!("peer {name}{remark}"), own.limits, "default"));
    }
    let amounts =
        |max_instances, max_bytes| ImportLimits { max_instances, max_bytes, ..Default::default() };
    rows.push(row(
        "total",
        amounts(config.total.max_instances, config.total.max_bytes),
        "unlimited",
    ));
    rows.push(row(
        "total in use",
        amounts(Some(total_usage.instances), Some(total_usage.bytes)),
        "-",
    ));
    columns::table(rows)
}

/// Formats a row, with `absent` in place of each limit that is not set.
fn row(scope: &str, limits: ImportLimits, absent: &str) -> Vec<String> {
    let size = |bytes: u64| ByteSize(bytes).to_string();
    let cells = [
        Some(scope.to_owned()),
        limits.max_instances.map(|count| count.to_string()),
        limits.max_bytes.map(size),
        limits.max_bytes_per_second.map(size),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| absent.to_owned())).collect()
}
