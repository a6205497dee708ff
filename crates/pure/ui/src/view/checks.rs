//! The table of health checks and their output, worst first.

use askama::{Template, filters::HtmlSafe};
use model::HealthCheck;
use troubleshoot::topology::Health;

use crate::{context::Badge, url::element_id};

/// Maximum number of checks shown, and of characters in the preview of a check's output.
const MAX_ROWS: usize = 200;
const PREVIEW_CHARS: usize = 100;

/// The checks of a node, or of all instances of a service.
#[derive(Clone, Debug, Template)]
#[template(path = "checks.html")]
pub(super) struct CheckTable<'a> {
    rows: Vec<Row<'a>>,
    /// Number of checks over the limit.
    omitted: usize,
}

impl HtmlSafe for CheckTable<'_> {}

#[derive(Clone, Debug)]
struct Row<'a> {
    id: String,
    check: &'a HealthCheck,
    name: &'a str,
    mark: Badge,
    /// The instance or node that the check applies to.
    subject: String,
    /// The start of an output that is shown collapsed; `None` if it is one short line.
    preview: Option<String>,
}

impl<'a> CheckTable<'a> {
    /// Builds the table. If `is_stale` is set, every status is shown as unknown.
    pub(super) fn new(checks: impl IntoIterator<Item = &'a HealthCheck>, is_stale: bool) -> Self {
        let row = |check: &'a HealthCheck| Row {
            id: element_id("c", &[&check.node, &check.namespace, &check.check_id]),
            name: if check.name.is_empty() { &check.check_id } else { &check.name },
            mark: Badge::health((!is_stale).then(|| Health::from_status(&check.status))),
            subject: match &*check.service_id {
                "" => check.node.to_string(),
                service => format!("{service} on {}", check.node),
            },
            preview: preview(&check.output),
            check,
        };
        let mut rows: Vec<Row<'a>> = checks.into_iter().map(row).collect();
        rows.sort_by(|a, b| (a.mark.tone.sort_key(), &a.id).cmp(&(b.mark.tone.sort_key(), &b.id)));
        // Remove duplicates, because each instance on a node repeats that node's checks.
        rows.dedup_by(|a, b| a.id == b.id);
        let omitted = rows.len().saturating_sub(MAX_ROWS);
        rows.truncate(MAX_ROWS);
        Self { rows, omitted }
    }
}

impl Row<'_> {
    fn has_own_name(&self) -> bool {
        self.name != &*self.check.check_id
    }

    fn is_failing(&self) -> bool {
        Health::from_status(&self.check.status).is_failing()
    }
}

fn preview(output: &str) -> Option<String> {
    let output = output.trim();
    let start: String = output.lines().next()?.chars().take(PREVIEW_CHARS).collect();
    (start.len() < output.len()).then(|| start + " …")
}
