//! Replays commands recorded from Consul, and compares exit code, stdout and stderr byte for byte.
//!
//! `tests/data` holds the recordings, without help pages. The mock agent's responses come from the
//! HTTP steps of the same recording. Responses to writes were not recorded and are scripted.

mod responses;
mod transcript;

use self::responses::mock_responses;
use self::transcript::{Command, Recording, Step};
use crate::run::{CliRunner, Outcome, ScratchDir};
use crate::server::MockServer;

/// Returns the expected outcome if the command intentionally differs from Consul, and `None`
/// otherwise.
fn intentional_difference(command: &Command) -> Option<Outcome> {
    let line = command.line();
    if line.contains("-name x extra") {
        // Unlike Consul, Proconsul warns about a stray argument.
        let stderr = "Warning: ignoring the positional arguments: extra\n".to_owned();
        return Some(Outcome { stderr, ..command.expected() });
    }
    if line == "peering delete -name absent" {
        // Unlike Consul, Proconsul reports that the peering did not exist.
        let stderr = "No peering with name absent exists; nothing changed.\n".to_owned();
        return Some(Outcome { stderr, ..command.expected() });
    }
    if line == "config write seed-verbatim.hcl" {
        // Unlike Consul, Proconsul accepts `PeerName`, the field name used by older Consul
        // versions.
        let stdout = "Config entry written: exported-services/default\n".to_owned();
        return Some(Outcome { exit: 0, stdout, stderr: String::new() });
    }
    if line == "intention list" {
        // Unlike Consul, Proconsul shows the peer of the intention's source.
        let expected = command.expected();
        let is_renamed = expected.stdout.contains("web-shop");
        let peer = if is_renamed { " (peer west-2)" } else { " (peer cluster-02)" };
        let heading = format!("{}  Action", " ".repeat(peer.len()));
        let stdout = expected.stdout.replace("  allow", &format!("{peer}  allow"));
        return Some(Outcome { stdout: stdout.replace("  Action", &heading), ..expected });
    }
    None
}

/// Normalizes the output for comparison. Metadata is sorted, because Go iterates over maps in
/// random order.
fn normalize(command: &Command, outcome: Outcome) -> Outcome {
    let lines: Vec<String> = match command.line().as_str() {
        line if line.starts_with("peering read") => {
            let mut lines: Vec<String> = outcome.stdout.split('\n').map(str::to_owned).collect();
            let is_meta = |line: &String| line.starts_with("    ") && line.contains('=');
            if let Some(start) = lines.iter().position(is_meta) {
                let end = lines[start..].iter().take_while(|line| is_meta(line)).count() + start;
                lines[start..end].sort();
            }
            lines
        }
        "peering list" => {
            let sorted = |line: &str| {
                let (rest, meta) = line.rsplit_once(' ').unwrap_or(("", line));
                let mut pairs: Vec<&str> = meta.split(',').collect();
                pairs.sort_unstable();
                format!("{rest} {}", pairs.join(","))
            };
            outcome.stdout.split('\n').map(sorted).collect()
        }
        _ => return outcome,
    };
    Outcome { stdout: lines.join("\n"), ..outcome }
}

/// Replays a set of recordings and returns the number of commands compared.
fn replay(recording_dir: &str, replacements: &[(&str, &str)]) -> usize {
    let data = project::path("crates/shell/cli/tests/data");
    let scratch = ScratchDir::new(recording_dir);
    for file in std::fs::read_dir(data.join("files")).unwrap() {
        let path = file.unwrap().path();
        let mut text = std::fs::read_to_string(&path).unwrap();
        for (from, to) in replacements {
            text = text.replace(from, to);
        }
        scratch.write(path.file_name().unwrap().to_str().unwrap(), &text);
    }
    let recording = Recording::read(&data.join(recording_dir));
    let mut compared = 0;
    let mut mismatches = Vec::new();
    for (position, step) in recording.steps.iter().enumerate() {
        let Step::Command(command) = step else { continue };
        let server = MockServer::start(mock_responses(&recording, position, command));
        let run = CliRunner::against(&server).directory(scratch.path());
        let words: Vec<&str> = command.words.iter().map(String::as_str).collect();
        let actual = normalize(command, run.consul(&words));
        let expected = intentional_difference(command).unwrap_or_else(|| command.expected());
        let expected = normalize(command, expected);
        compared += 1;
        if actual != expected {
            let line = command.line();
            mismatches.push(format!(
                "{} $ consul {line}\n expected {expected:#?}\n actual {actual:#?}\n requests {:?}",
                command.chapter,
                server.request_lines()
            ));
        }
    }
    assert!(
        mismatches.is_empty(),
        "{} of {compared} differ:\n{}",
        mismatches.len(),
        mismatches.join("\n\n")
    );
    compared
}

#[test]
fn output_matches_consul_recordings() {
    assert_eq!(replay("1.22", &[]), 64);
}

#[test]
fn output_matches_consul_recordings_with_other_names() {
    let names = [
        ("backend-service", "orders"),
        ("frontend-service", "web-shop"),
        ("cluster-02", "west-2"),
        ("cluster-01", "east"),
    ];
    assert_eq!(replay("1.22-names-b", &names), 64);
}
