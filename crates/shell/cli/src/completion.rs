//! Shell completion. Candidates come from the command registry, so new commands are covered
//! automatically.

mod install;

pub(crate) use install::{install, uninstall};

use model::config_entry::KINDS;

use crate::environment::Environment;
use crate::goflag::FlagDoc;
use crate::help::TOPICS;
use crate::registry;
use crate::subcommand::EntryKind;

/// Environment variable in which the shell passes the command line to complete. `COMP_POINT` holds
/// the cursor's byte offset.
const COMP_LINE: &str = "COMP_LINE";
const COMP_POINT: &str = "COMP_POINT";

const GLOBAL_FLAGS: &[&str] =
    &["autocomplete-install", "autocomplete-uninstall", "help", "version"];

/// Returns the completion candidates if the process was invoked by a shell for completion.
pub(crate) fn complete_from_env(environment: &Environment) -> Option<Vec<String>> {
    let line = environment.variable(COMP_LINE)?;
    let point = environment.variable(COMP_POINT).and_then(|point| point.parse().ok());
    let input = point.and_then(|point: usize| line.get(..point)).unwrap_or(line);
    Some(candidates(input))
}

/// Returns the completion candidates for a partial command line that starts with the program name.
/// For free-form arguments the list is empty, so that the shell falls back to completing file
/// names.
fn candidates(input: &str) -> Vec<String> {
    let mut words: Vec<String> = input.split_whitespace().skip(1).map(str::to_owned).collect();
    let current = if input.ends_with(char::is_whitespace) {
        String::new()
    } else {
        words.pop().unwrap_or_default()
    };
    let names = |names: Vec<&str>| -> Vec<String> {
        names.into_iter().filter(|name| name.starts_with(&current)).map(str::to_owned).collect()
    };
    let other_words: &[&str] = if words.first().is_some_and(|word| word == "help") {
        words.remove(0);
        &TOPICS
    } else {
        &["help"]
    };
    let Some(entry) = registry::longest_match(&words) else {
        return match words.is_empty() {
            true if current.starts_with('-') => {
                matching_flags(&current, GLOBAL_FLAGS.iter().copied())
            }
            true => {
                let commands = registry::top_level().map(|entry| entry.page.path);
                names(commands.chain(other_words.iter().copied()).collect())
            }
            false => Vec::new(),
        };
    };
    let path = entry.page.path;
    if matches!(entry.kind, EntryKind::Group) {
        let expects_subcommand = words.len() == path.split(' ').count();
        let last_word = |path: &'static str| path.rsplit(' ').next().unwrap_or_default();
        let children = registry::children(path).map(|entry| last_word(entry.page.path));
        return if expects_subcommand { names(children.collect()) } else { Vec::new() };
    }
    let docs = entry.flags();
    if let Some(flag) = words.last().and_then(|word| flag_awaiting_value(word, &docs)) {
        return names(known_values(flag));
    }
    if current.starts_with('-') {
        return matching_flags(&current, docs.iter().map(|flag| flag.name));
    }
    Vec::new()
}

/// Returns the flag named by `word`, if it takes the next word as its value.
fn flag_awaiting_value<'a>(word: &str, flags: &'a [FlagDoc]) -> Option<&'a FlagDoc> {
    let name = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    flags.iter().find(|flag| flag.name == name && !flag.hint.is_empty())
}

/// Returns the possible values of an enumerated flag.
fn known_values(flag: &FlagDoc) -> Vec<&'static str> {
    match flag.name {
        "format" => vec!["json", "pretty"],
        "config-format" => vec!["hcl", "json"],
        "kind" => KINDS.to_vec(),
        "log-level" => vec!["DEBUG", "ERROR", "INFO", "TRACE", "WARN"],
        _ => Vec::new(),
    }
}

/// Returns the flags that start with `current`, using the same number of dashes.
fn matching_flags<'a>(current: &str, names: impl Iterator<Item = &'a str>) -> Vec<String> {
    let dashes = if current.starts_with("--") { "--" } else { "-" };
    let flags = names.map(|name| format!("{dashes}{name}"));
    flags.filter(|flag| flag.starts_with(current)).collect()
}

#[cfg(test)]
mod tests {
    use super::candidates;
    use crate::registry::ENTRIES;

    #[test]
    fn completes_commands_flags_and_known_values() {
        for (input, expected) in [
            ("consul m", &["maint", "members", "migrate", "monitor"][..]),
            ("/usr/bin/consul  tls c", &["ca", "cert"]),
            ("consul peering rea", &["read"]),
            ("consul peering read -na", &["-name"]),
            ("consul peering read --na", &["--name"]),
            ("consul peering read -format ", &["json", "pretty"]),
            ("consul config read -kind exp", &["exported-services"]),
            ("consul agent -config-d", &["-config-dir"]),
            ("consul h", &["help"]),
            ("consul help t", &["tls", "troubleshoot", "tutorial"]),
            ("consul help cluster s", &["status"]),
            ("consul --v", &["--version"]),
            // File names and service names have no candidates.
            ("consul config write ", &[]),
            ("consul peering read -name ", &[]),
            ("consul nosuch ", &[]),
            ("consul peering nosuch x", &[]),
        ] {
            assert_eq!(candidates(input), expected, "{input}");
        }
    }

    #[test]
    fn every_registered_command_is_a_candidate() {
        for entry in ENTRIES {
            let path = entry.page.path;
            let last = path.rsplit(' ').next().unwrap();
            assert!(candidates(&format!("consul {path}")).contains(&last.to_owned()), "{path}");
        }
    }
}
