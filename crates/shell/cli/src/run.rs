//! Parses a command line, dispatches it, and produces the exit code.

use crate::completion;
use crate::environment::Environment;
use crate::help;
use crate::manual;
use crate::registry::{self, ENTRIES};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Action, CommandEntry, EntryKind};
use crate::unknown::unknown_command_message;

/// Runs a command in this process's environment and returns its exit code. `argv` excludes the
/// program name.
///
/// Handles every command except `agent`, which the binary runs itself. Exit codes match Consul's: 0
/// for success, 1 for an error, 2 for command-specific conditions, and 127 for an unknown command.
#[must_use]
pub fn run(argv: Vec<String>, list_interfaces: fn() -> Vec<config::Interface>) -> i32 {
    run_in(argv, Environment { list_interfaces, ..Environment::from_process() })
}

/// Runs a command in the given environment.
#[must_use]
pub fn run_in(argv: Vec<String>, mut environment: Environment) -> i32 {
    if let Some(candidates) = completion::complete_from_env(&environment) {
        return environment.console.print(&Report::lines(candidates));
    }
    if let Some(result) = run_global_flag(argv.first().map_or("", String::as_str), &environment) {
        return match result {
            Ok(report) => environment.console.print(&report),
            Err(failure) => environment.console.fail(&failure),
        };
    }
    let line = CommandLine::split(argv);
    if line.version {
        return execute(registry::VERSION_ACTION, Vec::new(), &mut environment);
    }
    let Some(entry) = line.entry else { return report_unknown_command(&line, &mut environment) };
    if line.help {
        return environment.console.print(&Report::text(help_text(entry).trim_end()));
    }
    if line.flags_before {
        let text = "Invalid flags before the subcommand. If these flags are for\n\
                    the subcommand, please put them after the subcommand.\n\n";
        let text = format!("{text}{}", help_text(entry).trim_end());
        return environment.console.fail(&Failure::new(text));
    }
    match entry.kind {
        EntryKind::Group => {
            let path = entry.page.path;
            let has_more = line.words.len() > path.split(' ').count();
            let text = if has_more {
                unknown_command_message(path, &line.words)
            } else {
                help_text(entry)
            };
            environment.console.fail(&Failure::new(text.trim_end()))
        }
        EntryKind::Subcommand(action) => execute(action, line.rest, &mut environment),
        EntryKind::External(..) => {
            let text = format!("`consul {}` must be started by the binary.", entry.page.path);
            environment.console.fail(&Failure::new(text))
        }
    }
}

/// Runs a top-level flag that needs no subcommand, such as `-manual`. Returns `None` if the
/// argument is not such a flag.
fn run_global_flag(arg: &str, environment: &Environment) -> Option<Result<Report, Failure>> {
    let name = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-'))?;
    match name {
        "autocomplete-install" => {
            let binary = std::env::current_exe().context("Error locating the consul executable");
            Some(binary.and_then(|binary| completion::install(environment, &binary)))
        }
        "autocomplete-uninstall" => Some(completion::uninstall(environment)),
        "manual" => Some(Ok(Report::text(manual::page().trim_end()))),
        _ => None,
    }
}

fn report_unknown_command(line: &CommandLine, environment: &mut Environment) -> i32 {
    let console = &mut environment.console;
    if line.help
        && let [topic] = line.words.as_slice()
        && let Some(text) = help::topic_help(topic, &manual::shared_flags())
    {
        return console.print(&Report::text(text.trim_end()));
    }
    if let Some(unimplemented) = registry::find_unimplemented(&line.words) {
        let text =
            format!("`consul {unimplemented}` is not supported by this version of Proconsul.");
        return console.fail(&Failure::new(text).exit(127));
    }
    if !line.words.is_empty() {
        return console.fail(&Failure::new(unknown_command_message("", &line.words)).exit(127));
    }
    let top = help::top_level_help(registry::top_level().map(|entry| &entry.page));
    if line.help {
        return console.print(&Report::text(top));
    }
    console.fail(&Failure::new(top).exit(127))
}

/// Runs a subcommand on a new single-threaded runtime.
fn execute(action: Action, argv: Vec<String>, environment: &mut Environment) -> i32 {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let text = format!("Error starting the async runtime: {error}");
            return environment.console.fail(&Failure::new(text));
        }
    };
    let outcome = runtime.block_on((action.run)(argv, environment));
    environment.console.terminal.close();
    match outcome {
        Ok(report) => environment.console.print(&report),
        Err(failure) => environment.console.fail(&failure),
    }
}

/// Renders the help page of a command or group.
fn help_text(entry: &CommandEntry) -> String {
    match entry.kind {
        EntryKind::Subcommand(action) => help::command_help(&entry.page, &(action.flags)()),
        EntryKind::Group => {
            let children = registry::children(entry.page.path);
            help::group_help(&entry.page, children.map(|child| &child.page))
        }
        EntryKind::External(page, _) => page(),
    }
}

/// A command line, split into global flags, command name and arguments. As in Consul, help flags
/// apply anywhere before `--`.
struct CommandLine {
    entry: Option<&'static CommandEntry>,
    /// Leading arguments that may form the command name.
    words: Vec<String>,
    /// Arguments after the command name.
    rest: Vec<String>,
    help: bool,
    version: bool,
    flags_before: bool,
}

impl CommandLine {
    fn split(mut argv: Vec<String>) -> Self {
        let command_index = argv.iter().position(|arg| !arg.starts_with('-')).unwrap_or(argv.len());
        let mut rest = argv.split_off(command_index);
        // `consul help X` is `consul -help X`.
        while rest.first().is_some_and(|word| word == "help") {
            rest.remove(0);
            argv.insert(0, "-help".to_owned());
        }
        let is_help = |arg: &String| matches!(arg.as_str(), "-h" | "-help" | "--help");
        let is_version = |arg: &String| matches!(arg.as_str(), "-v" | "-version" | "--version");
        let help = argv.iter().chain(&rest).take_while(|arg| *arg != "--").any(is_help);
        let version = argv.iter().any(is_version);
        let flags_before = argv.iter().any(|arg| !is_help(arg));
        if let Some(command) = rest.first_mut()
            && command == "peerings"
        {
            "peering".clone_into(command);
        }
        let words: Vec<String> =
            rest.iter().take_while(|arg| !arg.starts_with('-')).cloned().collect();
        // Check for unimplemented commands first, so that `connect envoy pipe-bootstrap` is not
        // parsed as `connect envoy` with a stray argument.
        let entry = match registry::find_unimplemented(&words) {
            Some(_) => None,
            None => registry::longest_match(&words),
        };
        if let Some(entry) = entry {
            rest.drain(..entry.page.path.split(' ').count());
        }
        Self { entry, words, rest, help, version, flags_before }
    }
}

/// Returns the paths of all registered commands, so that tests can check that none is missed.
#[must_use]
pub fn command_paths() -> Vec<&'static str> {
    ENTRIES.iter().map(|entry| entry.page.path).collect()
}
