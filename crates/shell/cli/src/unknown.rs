//! Error message for an unknown command, with a suggestion.

use syntax::spelling::closest;

use crate::registry;

const LIST: &[&str] = &["list", "ls", "list-peers", "hosts"];

/// Subcommands with the same meaning, which the groups and other tools name differently.
const SYNONYMS: [&[&str]; 5] = [
    LIST,
    &[
        "create",
        "add",
        "new",
        "write",
        "put",
        "set",
        "apply",
        "register",
        "init",
        "generate-token",
        "establish",
    ],
    &["read", "get", "show", "describe", "inspect", "info", "status", "state", "get-config"],
    &["update", "edit", "modify", "write", "put", "set", "set-config"],
    &[
        "delete",
        "remove",
        "rm",
        "del",
        "destroy",
        "deregister",
        "revoke",
        "uninstall",
        "remove-peer",
    ],
];

/// The commands that list the objects of a group without a subcommand for that.
const LISTED_BY: [(&str, &str); 3] = [
    ("catalog", "catalog nodes or catalog services"),
    ("kv", "kv get -recurse"),
    ("services", "catalog services"),
];

/// Minimum length of an abbreviation.
const MIN_STEM_BYTES: usize = 3;
/// Maximum number of commands in a suggestion.
const MAX_SUGGESTIONS: usize = 3;

/// Returns the error message for an unknown command. `words` is the command line, and `group_path`
/// is the command group that it starts with (empty at the top level).
pub(crate) fn unknown_command_message(group_path: &'static str, words: &[String]) -> String {
    let depth = group_path.split(' ').filter(|word| !word.is_empty()).count();
    let unknown_word = words.get(depth).map(String::as_str).unwrap_or_default();
    let command: Vec<&str> = words.iter().take(depth + 1).map(String::as_str).collect();
    let command = command.join(" ").escape_debug().to_string();
    let suggestion = suggestions(group_path, &unknown_word.to_lowercase()).join(" or ");
    if suggestion.is_empty() {
        let group = if group_path.is_empty() { String::new() } else { format!("{group_path} ") };
        return format!("unknown command \"{command}\"; run `consul {group}-h` for a list");
    }
    format!("unknown command \"{command}\"; did you mean {suggestion}?")
}

/// Returns the commands that `word` may stand for, by the first rule that finds a few.
fn suggestions(group_path: &'static str, word: &str) -> Vec<&'static str> {
    let siblings: Vec<&'static str> = match group_path {
        "" => registry::top_level().map(|entry| entry.page.path).collect(),
        group => registry::children(group).map(|entry| entry.page.path).collect(),
    };
    let select = |is_match: &dyn Fn(&str) -> bool| -> Vec<&'static str> {
        siblings.iter().copied().filter(|path| is_match(last_word(path))).collect()
    };
    let is_synonym = |name: &str| {
        // A verb alone does not say to which object it applies.
        !group_path.is_empty() && SYNONYMS.iter().any(|it| it.contains(&word) && it.contains(&name))
    };
    let listings = LISTED_BY.iter().filter(|(path, _)| *path == group_path && LIST.contains(&word));
    let misspelled = closest(word, siblings.iter().map(|path| last_word(path)));
    let stem = word.strip_suffix("ies").or_else(|| word.strip_suffix('s')).unwrap_or(word);
    let is_abbreviated = |name: &str| {
        stem.len() >= MIN_STEM_BYTES && name.split('-').any(|part| part.starts_with(stem))
    };
    let paths = registry::ENTRIES.iter().map(|entry| entry.page.path);
    // Meaning comes before spelling, because `kv set` is one letter away from `kv get`.
    let rules = [
        select(&is_synonym),
        listings.map(|(_, command)| *command).collect(),
        select(&|name| Some(name) == misspelled),
        select(&is_abbreviated),
        paths.filter(|path| last_word(path) == word).collect(),
    ];
    rules.into_iter().find(|it| (1..=MAX_SUGGESTIONS).contains(&it.len())).unwrap_or_default()
}

fn last_word(path: &str) -> &str {
    path.rsplit(' ').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{LISTED_BY, registry, suggestions, unknown_command_message};

    fn error_message(group_path: &'static str, line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        unknown_command_message(group_path, &words)
    }

    #[test]
    fn suggests_closest_command_for_typo() {
        for (group_path, line, expected) in [
            ("", "perring list", "unknown command \"perring\"; did you mean peering?"),
            (
                "peering",
                "peering lst",
                "unknown command \"peering lst\"; did you mean peering list?",
            ),
            ("", "establish x", "unknown command \"establish\"; did you mean peering establish?"),
            (
                "",
                "export",
                "unknown command \"export\"; did you mean kv export or services export?",
            ),
            ("", "list", "unknown command \"list\"; run `consul -h` for a list"),
            ("kv", "kv x\n", "unknown command \"kv x\\n\"; run `consul kv -h` for a list"),
        ] {
            assert_eq!(error_message(group_path, line), expected);
        }
    }

    #[test]
    fn suggests_commands_for_abbreviations_plurals_and_synonyms() {
        for (group_path, word, expected) in [
            ("", "peer", "peering"),
            ("", "peers", "peering"),
            ("", "nodes", "catalog nodes"),
            ("acl", "policies", "acl policy or acl templated-policy"),
            ("acl token", "rm", "acl token delete"),
            ("cluster", "members", "members"),
            ("config", "get", "config read"),
            ("kv", "set", "kv put"),
            ("kv", "ls", "kv get -recurse"),
            ("operator raft", "list", "operator raft list-peers"),
            ("peering", "create", "peering establish or peering generate-token"),
            ("peering", "token", "peering generate-token"),
            ("peering", "status", "peering read"),
            ("peering terms", "show", "peering terms read"),
            ("services", "list", "catalog services"),
            ("services", "delete", "services deregister"),
            ("peering", "re", ""),
        ] {
            assert_eq!(suggestions(group_path, word).join(" or "), expected, "{group_path} {word}");
        }
    }

    #[test]
    fn suggested_listings_exist() {
        for command in LISTED_BY.iter().flat_map(|(_, commands)| commands.split(" or ")) {
            let (path, flag) = command.split_once(" -").unwrap_or((command, ""));
            let entry = registry::ENTRIES.iter().find(|it| it.page.path == path).expect(command);
            assert!(flag.is_empty() || entry.flags().iter().any(|it| it.name == flag), "{command}");
        }
    }
}
