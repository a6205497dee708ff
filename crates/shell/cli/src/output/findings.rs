//! Text output of the diagnostic commands.

use troubleshoot::report::{Finding, Status};

use crate::output::terminal::escape_line;

const STATUS_WIDTH: usize = 9;
/// The column at which prose wraps. Summaries and commands stay whole, to be searched and pasted.
const WIDTH: usize = 120;
const LABEL_WIDTH: usize = 10;
const CONTINUATION_INDENT: usize = 14;
const COMMAND_INDENT: usize = 16;

/// Formats each finding as a status line followed by its fields, without a final newline. Findings
/// may come from a peer, so no field can start a line of its own.
pub(crate) fn format_findings(findings: &[Finding]) -> String {
    findings.iter().flat_map(|finding| lines(finding, true)).collect::<Vec<_>>().join("\n")
}

/// Like [`format_findings`], for a command whose findings never concern a peer.
pub(crate) fn format_local_findings(findings: &[Finding]) -> String {
    findings.iter().flat_map(|finding| lines(finding, false)).collect::<Vec<_>>().join("\n")
}

pub(crate) fn lines(finding: &Finding, names_cluster: bool) -> Vec<String> {
    let summary = escape_line(&finding.summary);
    let mut lines = vec![format!("{:<STATUS_WIDTH$}{summary}", finding.status)];
    for (label, text) in finding.fields(names_cluster && finding.status == Status::Broken) {
        lines.extend(wrapped(label, &escape_line(&text)));
    }
    let commands = finding.remedy.commands().iter();
    lines.extend(commands.map(|it| format!("{:COMMAND_INDENT$}{}", "", escape_line(it))));
    lines
}

/// Breaks `text` at spaces, except between backticks.
fn wrapped(label: &str, text: &str) -> Vec<String> {
    let mut is_code = false;
    let mut words = text.split(|c: char| {
        is_code ^= c == '`';
        c == ' ' && !is_code
    });
    let mut lines = Vec::new();
    let mut line = format!("  {label:<LABEL_WIDTH$}{}", words.next().unwrap_or_default());
    for word in words {
        // Breaking before an empty word would indent the line as if it were a command.
        if !word.is_empty() && line.chars().count() + 1 + word.chars().count() > WIDTH {
            lines.push(line);
            line = " ".repeat(CONTINUATION_INDENT);
        } else {
            line.push(' ');
        }
        line.push_str(word);
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests;
