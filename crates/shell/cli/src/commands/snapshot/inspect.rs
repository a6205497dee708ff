//! `consul snapshot inspect`.

use std::collections::BTreeMap;

use model::{catalog::CONSUL_SERVICE_NAME, sanitize_name, tenancy::DEFAULT};
use serde_json::{Value, json};
use state::{Archive, ArchiveMeta, Record};

use super::{file_argument, source::open_archive};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns::wide_table;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

pub(crate) struct Inspect {
    kv_details: bool,
    depth: i64,
    filter: String,
    format: String,
}

impl Default for Inspect {
    fn default() -> Self {
        Self { kv_details: false, depth: 2, filter: String::new(), format: "pretty".to_owned() }
    }
}

impl Subcommand for Inspect {
    const PAGE: HelpPage = HelpPage {
        path: "snapshot inspect",
        synopsis: "Show a snapshot's metadata and size by record type",
        usage: &["[options] FILE"],
        about: &[
            "Show the metadata of a snapshot file, and the count and size of its records by \
             type:",
            "$ consul snapshot inspect backup.snap",
            "To see which KV prefixes use the most space:",
            "$ consul snapshot inspect -kvdetails -kvdepth 3 backup.snap",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.switch(
            &mut self.kv_details,
            "kvdetails",
            "Also show the space used by KV data, grouped by key prefix.",
        );
        let doc = "Number of key path segments by which to group KV data. Used with -kvdetails. \
             Default: 2.";
        set.int(&mut self.depth, "kvdepth", doc);
        let doc = "Include only keys with this prefix in the KV breakdown. Used with -kvdetails.";
        set.string(&mut self.filter, "kvfilter", doc);
        set.string(&mut self.format, "format", "Output format: pretty (default) or json.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !["pretty", "json"].contains(&&*self.format) {
            let text =
                format!("Error outputting enhanced snapshot data: Unknown format: {}", self.format);
            return Err(Failure::new(text));
        }
        let archive = open_archive(call.environment, &file_argument(call)?)?;
        let (kinds, keys, datacenter) =
            self.collect_stats(&archive).context("Error extracting snapshot data")?;
        let meta = archive.meta();
        let datacenter = datacenter.as_deref();
        Ok(match &*self.format {
            "json" => {
                Report::json(&to_json(meta, datacenter, &kinds, &keys), Layout::Indented("   "))
            }
            _ => Report::text(format_text(meta, datacenter, &kinds, &keys)),
        })
    }
}

/// A search of the records for the servers' datacenter. Other nodes may name another.
#[derive(Default)]
struct DatacenterSearch {
    /// The datacenter of each local node. Nodes precede their services.
    by_node: BTreeMap<String, String>,
}

impl DatacenterSearch {
    /// Returns the datacenter if `record` is the `consul` service of a server.
    fn visit(&mut self, record: &Record) -> Option<String> {
        let data = &record.data;
        let key = &data["Key"];
        let is_local = key[0] == DEFAULT && key[1] == "";
        match record.kind {
            "nodes" if is_local => {
                let datacenter = data["Row"]["Datacenter"].as_str()?;
                self.by_node.insert(key[2].as_str()?.to_owned(), datacenter.to_owned());
                None
            }
            "services" if is_local && key[4] == CONSUL_SERVICE_NAME => {
                self.by_node.remove(key[2].as_str()?)
            }
            "Register" if data["Service"]["Service"] == CONSUL_SERVICE_NAME => {
                data["Datacenter"].as_str().map(str::to_owned)
            }
            _ => None,
        }
    }
}

/// Count and total size of a group of records.
#[derive(Clone, Copy, Default)]
struct RecordStats {
    count: u64,
    size: u64,
}

/// Record statistics by record type or key prefix, sorted by descending size.
type NamedStats = Vec<(String, RecordStats)>;

impl Inspect {
    /// Returns the statistics by record type and, with `-kvdetails`, by key prefix, and the
    /// datacenter.
    fn collect_stats(
        &self,
        archive: &Archive,
    ) -> Result<(NamedStats, NamedStats, Option<String>), state::ArchiveError> {
        let mut kinds = BTreeMap::new();
        let mut keys = BTreeMap::new();
        let mut search = DatacenterSearch::default();
        let mut datacenter: Option<String> = None;
        archive.each_record(|record| {
            if datacenter.is_none() {
                datacenter = search.visit(&record).filter(|name| !name.is_empty());
            }
            add_record(&mut kinds, record.kind, record.size);
            if let Some(prefix) = self.kv_prefix(&record) {
                add_record(&mut keys, &prefix, record.size);
            }
        })?;
        Ok((sorted_by_size(kinds), sorted_by_size(keys), datacenter))
    }

    /// Returns the key prefix under which a KV record is counted. Returns `None` for other records,
    /// for keys outside `-kvfilter`, and if `-kvdetails` is not set.
    fn kv_prefix(&self, record: &Record) -> Option<String> {
        let key =
            record.key.as_ref().filter(|key| self.kv_details && key.starts_with(&self.filter))?;
        let depth = usize::try_from(self.depth).unwrap_or_default();
        Some(key.split('/').take(depth).collect::<Vec<_>>().join("/"))
    }
}

fn add_record(stats_by_name: &mut BTreeMap<String, RecordStats>, name: &str, size: u64) {
    let stats = stats_by_name.entry(name.to_owned()).or_default();
    stats.count += 1;
    stats.size += size;
}

fn sorted_by_size(stats_by_name: BTreeMap<String, RecordStats>) -> NamedStats {
    let mut stats_by_name: NamedStats = stats_by_name.into_iter().collect();
    stats_by_name.sort_by_key(|(_, stats)| std::cmp::Reverse(stats.size));
    stats_by_name
}

fn total_size(stats_by_name: &NamedStats) -> u64 {
    stats_by_name.iter().map(|(_, stats)| stats.size).sum()
}

fn format_text(
    meta: &ArchiveMeta,
    datacenter: Option<&str>,
    kinds: &NamedStats,
    keys: &NamedStats,
) -> String {
    let header = [
        (" ID", meta.id.clone()),
        (" Size", meta.size.to_string()),
        (" Index", meta.index.to_string()),
        (" Term", meta.term.to_string()),
        (" Version", meta.version.to_string()),
    ];
    let mut text = wide_table(header.map(|(name, value)| vec![name.to_owned(), value]));
    // These rows are outside the table, because a longer label would move Consul's column.
    let saved_at = meta.saved_at().map(|at| at.to_string());
    for (name, value) in [("Datacenter", datacenter), ("Saved", saved_at.as_deref())] {
        text.push_str(&format!("\n {name:<13}{}", sanitize_name(value.unwrap_or("unknown"))));
    }
    for (title, stats_by_name) in [(" Type", kinds), (" Key Name", keys)] {
        if title == " Key Name" && stats_by_name.is_empty() {
            continue;
        }
        let row = |name: &str, count: &str, size: &str| {
            vec![name.to_owned(), count.to_owned(), size.to_owned()]
        };
        let line = row(" ----", "----", "----");
        let mut rows = vec![row(title, "Count", "Size"), line.clone()];
        rows.extend(stats_by_name.iter().map(|(name, stats)| {
            row(&format!(" {name}"), &stats.count.to_string(), &format_size(stats.size))
        }));
        rows.extend([line, row(" Total", "", &format_size(total_size(stats_by_name)))]);
        text.push_str("\n\n");
        text.push_str(&wide_table(rows));
    }
    text
}

fn to_json(
    meta: &ArchiveMeta,
    datacenter: Option<&str>,
    kinds: &NamedStats,
    keys: &NamedStats,
) -> Value {
    let list = |stats_by_name: &NamedStats| -> Vec<Value> {
        let row = |(name, stats): &(String, RecordStats)| json!({"Name": name, "Sum": stats.size, "Count": stats.count});
        stats_by_name.iter().map(row).collect()
    };
    json!({
        "Meta": {
            "ID": meta.id, "Size": meta.size, "Index": meta.index, "Term": meta.term,
            "Version": meta.version, "Datacenter": datacenter,
            "SavedAt": meta.saved_at().map(|at| at.to_string()),
        },
        "Stats": list(kinds),
        "StatsKV": if keys.is_empty() { Value::Null } else { list(keys).into() },
        "TotalSize": total_size(kinds),
        "TotalSizeKV": total_size(keys),
    })
}

/// Formats a size in the largest fitting unit, with at most one decimal.
fn format_size(size: u64) -> String {
    const UNITS: [(&str, u32); 4] = [("TB", 40), ("GB", 30), ("MB", 20), ("KB", 10)];
    match UNITS.iter().find(|(_, bits)| size >> bits > 0) {
        #[allow(clippy::cast_precision_loss, reason = "one decimal is shown")]
        Some((unit, bits)) => {
            let text = format!("{:.1}", size as f64 / (1_u64 << bits) as f64);
            format!("{}{unit}", text.trim_end_matches(".0"))
        }
        None if size == 0 => "0".to_owned(),
        None => format!("{size}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::format_size;

    #[test]
    fn sizes_have_one_decimal_at_most() {
        let sizes = [0, 344, 1_024, 1_741, 5_120, 3 << 29].map(format_size);
        assert_eq!(sizes, ["0", "344B", "1KB", "1.7KB", "5KB", "1.5GB"]);
    }
}
