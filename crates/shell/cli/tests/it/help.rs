//! Tests for command dispatch: help pages, unknown commands, exit codes and output streams.

use crate::run::{CliRunner, success};

fn run_consul(line: &[&str]) -> (i32, String, String) {
    let outcome = CliRunner::default().consul(line);
    (outcome.exit, outcome.stdout, outcome.stderr)
}

#[test]
fn no_command_lists_commands_on_stderr() {
    let (exit, stdout, stderr) = run_consul(&[]);
    assert_eq!((exit, stdout.as_str()), (127, ""));
    let start = "Usage: consul [--version] [--help] <command> [<args>]\n\nProconsul ";
    assert!(stderr.starts_with(start) && !stderr.contains("\n\n\n"), "{stderr}");
    assert!(stderr.contains("\n  Set up a cluster\n    cluster  "), "{stderr}");
    for path in cli::command_paths().iter().filter(|path| !path.contains(' ')) {
        assert_eq!(stderr.matches(&format!("\n    {path} ")).count(), 1, "{path} needs one task");
    }
}

fn help(path: &str) -> String {
    let line: Vec<_> = ["help"].into_iter().chain(path.split_whitespace()).collect();
    let (exit, stdout, stderr) = run_consul(&line);
    assert_eq!((exit, stderr.as_str()), (0, ""), "{path}");
    stdout
}

/// Returns the last 40 lines of a page as one line.
fn last_screen(page: &str) -> String {
    let lines = page.lines().skip(page.lines().count().saturating_sub(40));
    lines.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}

#[test]
fn help_command_prints_each_page_with_an_example_on_the_last_screen() {
    for path in cli::command_paths() {
        let page = help(path);
        let line: Vec<_> = path.split(' ').chain(["-h"]).collect();
        assert_eq!(page, run_consul(&line).1);
        assert_eq!(page.contains(" $ "), last_screen(&page).contains("$ "), "{page}");
    }
    assert!(help("http-options").contains("\n  -http-addr=<address>\n"));
    assert_eq!(run_consul(&["help", "perring"]), run_consul(&["perring"]));
}

#[test]
fn pages_name_their_next_step_and_their_namesake() {
    let names = |path: &str, other: &str| {
        let screen = last_screen(&help(path));
        assert!(screen.contains(&format!("consul {other}")), "{path} lacks {other}: {screen}");
    };
    for (path, next) in [
        ("", "cluster init"),
        ("", "help tutorial"),
        ("cluster init", "connect install"),
        ("connect", "connect run"),
        ("connect install", "help peering"),
        ("peering", "services export"),
        ("peering generate-token", "peering establish"),
        ("peering establish", "connect install"),
        ("services export", "intention create"),
    ] {
        names(path, next);
    }
    for verb in ["join", "leave", "login", "status"] {
        names(verb, &format!("cluster {verb}"));
        names(&format!("cluster {verb}"), verb);
    }
}

#[test]
fn typos_get_one_line_error_with_suggestion() {
    for (line, exit, message) in [
        (&["perring", "list"][..], 127, "unknown command \"perring\"; did you mean peering?"),
        (&["nosuch", "-h"], 127, "unknown command \"nosuch\"; run `consul -h` for a list"),
        (&["peering", "lst"], 1, "unknown command \"peering lst\"; did you mean peering list?"),
        (
            &["peering", "nosuch"],
            1,
            "unknown command \"peering nosuch\"; run `consul peering -h` for a list",
        ),
        (
            &["peering", "read", "-nam=x"],
            1,
            "flag provided but not defined: -nam; did you mean -name?",
        ),
        (
            &["peering", "list", "-nosuch"],
            1,
            "flag provided but not defined: -nosuch (`consul peering list -h` lists the flags)",
        ),
        (
            &["peering", "generate-token", "cluster-x"],
            1,
            "Missing the required -name flag; did you mean -name cluster-x?",
        ),
    ] {
        assert_eq!(run_consul(line), (exit, String::new(), format!("{message}\n")), "{line:?}");
    }
    assert_eq!(run_consul(&["intention", "check", "-nosuch"]).0, 2);
    assert_eq!(run_consul(&["intention", "match", "-nosuch"]).0, 2);
}

#[test]
fn help_flag_prints_to_stdout_and_succeeds() {
    for line in [&["-h"][..], &["--help"], &["-help"]] {
        let (exit, stdout, stderr) = run_consul(line);
        assert_eq!((exit, stderr.as_str()), (0, ""));
        assert!(stdout.contains("Available commands are:"));
    }
    for line in [
        &["peering", "list", "-h"][..],
        &["peering", "list", "x", "-help"],
        &["--help", "peering", "list"],
        &["peering", "list", "-format", "--help"],
    ] {
        let (exit, stdout, stderr) = run_consul(line);
        assert_eq!((exit, stderr.as_str()), (0, ""));
        assert!(stdout.starts_with("Usage: consul peering list [options]\n\n  "), "{stdout}");
        let command_options = stdout.find("\nCommand Options\n\n  -detailed\n     ").unwrap();
        let http_options =
            stdout.find("`consul help http-options`)\n\n  -ca-file -ca-path ").unwrap();
        assert!(command_options < http_options, "command options should come first: {stdout}");
        assert!(stdout.ends_with(" -token-file\n"), "{stdout}");
    }
}

#[test]
fn help_after_double_dash_is_positional() {
    let (exit, stdout, stderr) = run_consul(&["config", "write", "--", "-h", "x"]);
    assert_eq!((exit, stdout.as_str()), (1, ""));
    assert!(stderr.starts_with("Nothing was written: -h: "), "{stderr}");
}

#[test]
fn group_without_subcommand_lists_subcommands() {
    let (exit, stdout, stderr) = run_consul(&["peering"]);
    assert_eq!((exit, stdout.as_str()), (1, ""));
    assert!(stderr.starts_with("Usage: consul peering <subcommand> [options] [args]\n"));
    assert!(stderr.contains("\nSubcommands:\n    addresses            "), "{stderr}");
    assert!(stderr.contains("\n    exported-services    "), "{stderr}");
    assert!(stderr.ends_with("\n") && !stderr.ends_with("\n\n"), "{stderr:?}");
    let (exit, stdout, stderr) = run_consul(&["operator", "raft", "-h"]);
    assert_eq!((exit, stderr.as_str()), (0, ""));
    assert!(stdout.contains("Subcommands:\n    approve-peer    "), "{stdout}");
}

#[test]
fn peerings_is_an_alias_for_peering() {
    assert_eq!(run_consul(&["peerings", "delete", "-h"]), run_consul(&["peering", "delete", "-h"]));
}

#[test]
fn rejects_flags_before_the_command() {
    let (exit, stdout, stderr) = run_consul(&["-token=x", "info"]);
    assert_eq!((exit, stdout.as_str()), (1, ""));
    let start = "Invalid flags before the subcommand. If these flags are for\n\
                 the subcommand, please put them after the subcommand.\n\nUsage: consul info";
    assert!(stderr.starts_with(start), "{stderr}");
}

#[test]
fn reports_unimplemented_commands() {
    for (line, command) in [
        (&["connect", "envoy", "pipe-bootstrap"][..], "connect envoy pipe-bootstrap"),
        (&["resource", "list", "-h"], "resource"),
    ] {
        let (exit, stdout, stderr) = run_consul(line);
        assert_eq!((exit, stdout.as_str()), (127, ""));
        let text = format!("`consul {command}` is not supported by this version of Proconsul.\n");
        assert_eq!(stderr, text);
    }
}

#[test]
fn version_prints_consul_then_proconsul_version() {
    let text = format!(
        "Consul v1.22.0\nProconsul {}\nBuild Date 1970-01-01T00:00:01Z\n\
         Protocol 2 spoken by default, understands 2 to 3 (agent will automatically use protocol >2 \
         when speaking to compatible agents)\n\n",
        env!("CARGO_PKG_VERSION")
    );
    for line in [&["version"][..], &["-v"], &["-version"], &["--version"]] {
        assert_eq!(CliRunner::default().consul(line), success(&text));
    }
    let json = "{\n   \"Version\": \"1.22.0\",\n   \"Revision\": \"\",\n   \"Prerelease\": \"\",\n   \
                \"BuildDate\": \"1970-01-01T00:00:01Z\",\n   \"RPC\": {\n      \"Default\": 2,\n      \
                \"Min\": 2,\n      \"Max\": 3\n   }\n}\n";
    assert_eq!(CliRunner::default().consul(&["version", "-format=json"]), success(json));
    assert_eq!(run_consul(&["version", "-format=x"]).2, "Unknown format: x\n");
}
