//! Text output of the diagnostic commands.

use troubleshoot::report::{Finding, Status};

use crate::output::terminal::escape_line;

/// Width of the status column, and the indentation of everything below a summary.
const INDENT: usize = 9;

/// Formats each finding as a status line followed by its details and remedy, without a final
/// newline. Findings may come from a peer, so no field can start a line of its own.
pub(crate) fn format_findings(findings: &[Finding]) -> String {
    findings.iter().flat_map(|finding| lines(finding, true)).collect::<Vec<_>>().join("\n")
}

/// Like [`format_findings`], for a command whose findings never concern a peer.
pub(crate) fn format_local_findings(findings: &[Finding]) -> String {
    findings.iter().flat_map(|finding| lines(finding, false)).collect::<Vec<_>>().join("\n")
}

pub(crate) fn lines(finding: &Finding, names_actor: bool) -> Vec<String> {
    let indented = |text: &str| format!("{:INDENT$}{}", "", escape_line(text));
    let mut lines = vec![format!("{:<INDENT$}{}", finding.status, escape_line(&finding.summary))];
    lines.extend(finding.explanation().iter().map(|detail| indented(detail)));
    let cluster = match finding.actor.as_str() {
        "" => "this cluster".to_owned(),
        peer => format!("peer {peer}"),
    };
    if !finding.commands.is_empty() {
        lines.push(indented(&format!("Run in {cluster}:")));
        lines.extend(finding.commands.iter().map(|command| indented(&format!("  {command}"))));
    } else if names_actor && finding.status == Status::Broken {
        lines.push(indented(&format!("Fix this in {cluster}.")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use troubleshoot::report::Code;

    use super::*;

    #[test]
    fn prints_cause_actor_and_commands() {
        let findings = [
            Finding::new(Code::Source, "web is registered"),
            Finding::new(Code::ExportMissing, "api is not exported")
                .detail("It is registered.")
                .actor("east")
                .command("consul services export -name api"),
            Finding::new(Code::ApplicationDown, "api is down"),
        ];
        let expected = [
            "OK       web is registered",
            "BROKEN   api is not exported",
            "         It is registered.",
            "         Run in peer east:",
            "           consul services export -name api",
            "BROKEN   api is down",
            "         Start the application, or fix the cause of the failing check.",
            "         Fix this in this cluster.",
        ];
        assert_eq!(format_findings(&findings), expected.join("\n"));
    }

    #[test]
    fn untrusted_text_cannot_forge_a_line() {
        let forged = "a\nOK       b\u{1b}[2J";
        let finding =
            Finding::new(Code::TraceFailed, forged).detail(forged).actor(forged).command(forged);
        let text = format_findings(&[finding]);
        assert_eq!(text.lines().count(), 4, "{text}");
        assert!(!text.contains('\u{1b}'), "{text}");
    }
}
