//! Formats a preview as lines of text. Names come from other users and from peers, so every line is
//! escaped.

use model::tenancy::DEFAULT;
use troubleshoot::preview::{Effect, EndedCall, ObjectChange, Preview, Verdict};

use crate::output::columns;
use crate::output::terminal::escape_line;

/// Maximum number of rows of each list after a real write, whose output was not asked for.
const MAX_NOTICE_ROWS: usize = 20;

pub(super) fn dry_run(preview: &Preview) -> Vec<String> {
    let mut lines = Vec::new();
    for change in &preview.changes {
        lines.push(escape_line(&heading(change)));
        lines.extend(change.differences.iter().map(|it| escape_line(&format!("  {it}"))));
    }
    lines.extend(section("Would end calls", call_rows(&preview.ended_calls), usize::MAX));
    lines.extend(section("Would remove access", rows(&preview.removed_access), usize::MAX));
    lines.extend(section("Would grant access", new_access(preview), usize::MAX));
    lines.extend(section("Cannot be judged", unknown_rows(preview), usize::MAX));
    lines.extend(omitted(preview));
    if preview.verdict == Verdict::EndsNoCalls {
        lines.push("No call would end.".to_owned());
    }
    lines
}

pub(super) fn after_write(preview: &Preview, way_back: &[String]) -> Vec<String> {
    let mut lines = section("Removed access", rows(&preview.removed_access), MAX_NOTICE_ROWS);
    lines.extend(section("Ended calls", call_rows(&preview.ended_calls), MAX_NOTICE_ROWS));
    lines.extend(section("Cannot be judged", unknown_rows(preview), MAX_NOTICE_ROWS));
    lines.extend(omitted(preview));
    lines.extend(section("To undo", rows(way_back), usize::MAX));
    lines
}

pub(super) fn granted(preview: &Preview) -> Vec<String> {
    section("Granted access", new_access(preview), usize::MAX)
}

pub(super) fn without_preview(reason: &str, way_back: &[String]) -> String {
    let mut line = format!("Calls may have ended: the preview {reason}.");
    if !way_back.is_empty() {
        line += &format!(" To undo: {}", way_back.join("; "));
    }
    escape_line(&line)
}

/// Returns `KIND/NAME`, followed by any tenancy other than the default.
pub(crate) fn label(change: &ObjectChange) -> String {
    let ObjectChange { kind, name, partition, namespace, .. } = change;
    let mut label = format!("{kind}/{name}");
    for (level, value) in [("namespace", namespace), ("partition", partition)] {
        if !matches!(&**value, "" | DEFAULT) {
            label += &format!(" in {level} {value}");
        }
    }
    label
}

fn heading(change: &ObjectChange) -> String {
    let effect = match change.effect {
        Effect::Created => " (new)",
        Effect::Deleted => " (deleted)",
        Effect::Unchanged => " (unchanged)",
        Effect::Updated => "",
    };
    label(change) + effect
}

fn section(title: &str, rows: Vec<String>, max_rows: usize) -> Vec<String> {
    if rows.is_empty() {
        return rows;
    }
    let mut lines = vec![format!("{title}:")];
    lines.extend(rows.iter().take(max_rows).map(|row| format!("  {row}")));
    if rows.len() > max_rows {
        lines.push(format!("  and {} more", rows.len() - max_rows));
    }
    lines
}

fn rows(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(|item| escape_line(&item.to_string())).collect()
}

fn new_access(preview: &Preview) -> Vec<String> {
    let mut rows = rows(&preview.new_access);
    rows.extend(preview.has_hidden_access.then(|| "access that ACLs hide".to_owned()));
    rows
}

fn unknown_rows(preview: &Preview) -> Vec<String> {
    preview.unknowns.iter().map(|unknown| escape_line(&unknown.summary)).collect()
}

fn omitted(preview: &Preview) -> Option<String> {
    (preview.omitted > 0).then(|| format!("Rows that are not shown: {}", preview.omitted))
}

fn call_rows(calls: &[EndedCall]) -> Vec<String> {
    let cells = calls.iter().map(|call| {
        let destination = troubleshoot::ports::label(&call.destination, call.port.as_deref());
        [format!("{} -> {destination}", call.source), usage(call), call.reason.clone()]
    });
    columns::spaced_table(cells, 3).lines().map(str::to_owned).collect()
}

fn usage(call: &EndedCall) -> String {
    let Some(rate) = call.calls_per_second else { return "declared upstream".to_owned() };
    let unit = if call.is_http { "req/s" } else { "conn/s" };
    let rate = match rate {
        ..0.05 => "<0.1".to_owned(),
        ..9.95 => format!("{rate:.1}"),
        _ => format!("{rate:.0}"),
    };
    match call.last_call_seconds {
        Some(seconds @ 120..) => format!("{rate} {unit}, {} min ago", seconds / 60),
        _ => format!("{rate} {unit}"),
    }
}
