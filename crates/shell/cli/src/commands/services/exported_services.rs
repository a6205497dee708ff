//! `consul services exported-services`.

use serde_json::Value;
use syntax::filter::{Field, Filter, Kind, MAX_PATTERN_BYTES};

use super::is_json_format;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct ExportedServices {
    http: ClientFlags,
    filter: String,
    format: String,
}

static ROW_FIELDS: [Field; 4] = [
    Field::new("Service", Kind::String),
    Field::new("Partition", Kind::String),
    Field::new("Namespace", Kind::String),
    Field::new("Consumers", Kind::Object(&CONSUMER_FIELDS)),
];
static CONSUMER_FIELDS: [Field; 2] = [
    Field::new("Peers", Kind::List(&Kind::String)),
    Field::new("Partitions", Kind::List(&Kind::String)),
];

impl Subcommand for ExportedServices {
    const PAGE: HelpPage = HelpPage {
        path: "services exported-services",
        synopsis: "List exported services",
        usage: &["[options]"],
        about: &[
            "List the services that this cluster exports, and the peers and partitions that each \
             service is exported to. Wildcards in the exported-services config entry are \
             expanded to the services that they match.",
            "$ consul services exported-services",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_PARTITION);
        set.string(&mut self.filter, "filter", "Filter expression that services must match.");
        set.string(&mut self.format, "format", super::FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let json = is_json_format(&self.format)?;
        let client = call.client(&self.http)?;
        let rows: Option<Vec<Value>> = client
            .get("/v1/exported-services")
            .fetch()
            .await
            .context("Error reading exported services")?;
        let filter = Filter::for_listing(&self.filter, &ROW_FIELDS, MAX_PATTERN_BYTES)
            .context("Error while creating filter")?;
        let mut rows = rows.unwrap_or_default();
        rows.retain(|row| filter.matches(row));
        Ok(if rows.is_empty() {
            Report::text("No exported services found")
        } else if json {
            Report::json(&rows.into(), Layout::Indented("    "))
        } else {
            Report::text(table(&rows))
        })
    }
}

fn table(rows: &[Value]) -> String {
    let text = |row: &Value, key: &str| row[key].as_str().unwrap_or_default().to_owned();
    let list = |row: &Value, key: &str| {
        let has_tenancy = row["Consumers"][key].as_array().into_iter().flatten();
        has_tenancy.filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
    };
    // Only clusters with tenancy support return `Partition` and `Namespace`, so show those columns
    // only if present.
    let has_tenancy =
        |row: &Value| ["Partition", "Namespace"].iter().any(|key| row[key].is_string());
    let show_tenancy = rows.iter().any(has_tenancy);
    let tenancy_cell = |row: &Value, key: &str| row[key].as_str().unwrap_or("default").to_owned();
    let heading = if show_tenancy {
        vec!["Service", "Partition", "Namespace", "Consumer Peers", "Consumer Partitions"]
    } else {
        vec!["Service", "Consumer Peers"]
    };
    let rows = rows.iter().map(|row| {
        let mut cells = vec![text(row, "Service")];
        if show_tenancy {
            cells.extend([tenancy_cell(row, "Partition"), tenancy_cell(row, "Namespace")]);
        }
        cells.push(list(row, "Peers"));
        if show_tenancy {
            cells.push(list(row, "Partitions"));
        }
        cells
    });
    let heading = heading.into_iter().map(str::to_owned).collect();
    columns::table(std::iter::once(heading).chain(rows))
}

#[cfg(test)]
mod tests {
    use super::table;
    use serde_json::json;

    #[test]
    fn joins_peers_and_adds_tenancy_columns_when_present() {
        let row = json!({ "Service": "web", "Consumers": { "Peers": ["a", "b"] } });
        assert_eq!(table(&[row]), "Service  Consumer Peers\nweb      a, b");
        let row = json!({ "Service": "w", "Partition": "p", "Namespace": "n", "Consumers": { "Partitions": ["q"] } });
        assert_eq!(
            table(&[row]),
            "Service  Partition  Namespace  Consumer Peers  Consumer Partitions\n\
             w        p          n                          q"
        );
        let plain = json!({ "Service": "a", "Consumers": { "Peers": ["x"] } });
        let other = json!({ "Service": "b", "Namespace": "n", "Consumers": { "Peers": ["x"] } });
        let table = table(&[plain, other]);
        let rows: Vec<Vec<&str>> =
            table.lines().skip(1).map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(rows, [["a", "default", "default", "x"], ["b", "default", "n", "x"]]);
    }
}
