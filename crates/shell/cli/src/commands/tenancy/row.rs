//! The API representation and output format of partitions and namespaces.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::client::{ClientError, Response};
use crate::output::go_json::Layout;
use crate::report::{Failure, Report};

/// A partition or namespace in an API response.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct TenancyRow {
    pub(super) name: String,
    description: String,
    pub(super) meta: Option<BTreeMap<String, String>>,
    partition: String,
    deleted_at: Option<String>,
    create_index: u64,
    modify_index: u64,
}

/// Output options.
#[derive(Clone, Copy)]
pub(super) struct OutputFormat {
    json: bool,
    show_indexes: bool,
}

impl OutputFormat {
    /// Parses the flags; an empty `format` means the default.
    pub(super) fn new(format: &str, show_indexes: bool) -> Result<Self, Failure> {
        match format {
            "" | "pretty" => Ok(Self { json: false, show_indexes }),
            "json" => Ok(Self { json: true, show_indexes }),
            other => Err(Failure::new(format!("Unknown format: {other}"))),
        }
    }

    /// Renders a single object, and the response's warnings.
    pub(super) fn render_one(self, response: &Response) -> Result<Report, ClientError> {
        if self.json {
            return Ok(render_json(response)?.warnings(response.warnings()));
        }
        let row: TenancyRow = response.json()?;
        let mut lines = vec![format!("Name: {}", row.name)];
        lines.extend(self.detail_lines(&row, !row.description.is_empty()));
        Ok(Report::lines(lines).warnings(response.warnings()))
    }

    /// Renders a list of objects.
    pub(super) fn render_list(self, response: &Response) -> Result<Report, ClientError> {
        if self.json {
            return render_json(response);
        }
        let mut lines = Vec::new();
        for row in response.json::<Vec<TenancyRow>>()? {
            lines.push(format!("{}:", row.name));
            lines
                .extend(self.detail_lines(&row, true).into_iter().map(|line| format!("   {line}")));
        }
        Ok(Report::lines(lines))
    }

    fn detail_lines(self, row: &TenancyRow, show_description: bool) -> Vec<String> {
        let mut lines = Vec::new();
        if show_description {
            lines.push("Description:".to_owned());
        }
        if !row.description.is_empty() {
            lines.push(format!("   {}", row.description));
        }
        if !row.partition.is_empty() {
            lines.push(format!("Partition: {}", row.partition));
        }
        let meta: Vec<_> = row.meta.iter().flatten().collect();
        if !meta.is_empty() {
            lines.push("Meta:".to_owned());
            lines.extend(meta.into_iter().map(|(key, value)| format!("   {key}: {value}")));
        }
        if let Some(deleted) = &row.deleted_at {
            lines.push(format!("Deleted At: {deleted}"));
        }
        if self.show_indexes {
            lines.push(format!("Create Index: {}", row.create_index));
            lines.push(format!("Modify Index: {}", row.modify_index));
        }
        lines
    }
}

fn render_json(response: &Response) -> Result<Report, ClientError> {
    let value: Value = response.value()?;
    Ok(Report::json(&value, Layout::Indented("   ")))
}
