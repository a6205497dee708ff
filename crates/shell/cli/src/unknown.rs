//! Error message for an unknown command, with a suggestion.

use syntax::spelling::closest;

use crate::registry;

/// Returns the error message for an unknown command. `words` is the command line, and `group_path`
/// is the command group that it starts with (empty at the top level).
pub(crate) fn unknown_command_message(group_path: &'static str, words: &[String]) -> String {
    let depth = group_path.split(' ').filter(|word| !word.is_empty()).count();
    let unknown_word = words.get(depth).map(String::as_str).unwrap_or_default();
    let command: Vec<&str> = words.iter().take(depth + 1).map(String::as_str).collect();
    let command = command.join(" ").escape_debug().to_string();
    let siblings: Vec<&'static str> = match group_path {
        "" => registry::top_level().map(|entry| entry.page.path).collect(),
        group => registry::children(group).map(|entry| entry.page.path).collect(),
    };
    let suggestion = closest(unknown_word, siblings.iter().map(|path| last_word(path)))
        .and_then(|word| siblings.iter().copied().find(|path| last_word(path) == word))
        .map_or_else(|| matches_in_other_groups(unknown_word), str::to_owned);
    if suggestion.is_empty() {
        let group = if group_path.is_empty() { String::new() } else { format!("{group_path} ") };
        return format!("unknown command \"{command}\"; run `consul {group}-h` for a list");
    }
    format!("unknown command \"{command}\"; did you mean {suggestion}?")
}

/// Lists the subcommands named `unknown_word` in all groups, such as `kv export or services
/// export`. Returns an empty string if there are no matches or more than three.
fn matches_in_other_groups(unknown_word: &str) -> String {
    let paths = registry::ENTRIES.iter().map(|entry| entry.page.path);
    let matches: Vec<&str> =
        paths.filter(|path| path.contains(' ') && last_word(path) == unknown_word).collect();
    if matches.len() > 3 { String::new() } else { matches.join(" or ") }
}

fn last_word(path: &str) -> &str {
    path.rsplit(' ').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::unknown_command_message;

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
}
