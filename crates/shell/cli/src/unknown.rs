//! Error message for an unknown command, with a suggestion.

use syntax::spelling::closest;

use crate::registry;

/// Returns the error message for `words`, which start with the group `within` (empty at the top
/// level).
pub(crate) fn no_command(within: &'static str, words: &[String]) -> String {
    let depth = within.split(' ').filter(|word| !word.is_empty()).count();
    let typed = words.get(depth).map(String::as_str).unwrap_or_default();
    let named: Vec<&str> = words.iter().take(depth + 1).map(String::as_str).collect();
    let named = named.join(" ").escape_debug().to_string();
    let siblings: Vec<&'static str> = match within {
        "" => registry::top_level().map(|entry| entry.page.path).collect(),
        group => registry::children(group).map(|entry| entry.page.path).collect(),
    };
    let meant = closest(typed, siblings.iter().map(|path| last_word(path)))
        .and_then(|word| siblings.iter().copied().find(|path| last_word(path) == word))
        .map_or_else(|| elsewhere(typed), str::to_owned);
    if meant.is_empty() {
        let group = if within.is_empty() { String::new() } else { format!("{within} ") };
        return format!("unknown command \"{named}\"; run `consul {group}-h` for a list");
    }
    format!("unknown command \"{named}\"; did you mean {meant}?")
}

/// Returns the subcommands of any group with this name, such as `kv export or services export`.
/// Empty if there are more than three.
fn elsewhere(typed: &str) -> String {
    let paths = registry::ENTRIES.iter().map(|entry| entry.page.path);
    let named: Vec<&str> =
        paths.filter(|path| path.contains(' ') && last_word(path) == typed).collect();
    if named.len() > 3 { String::new() } else { named.join(" or ") }
}

fn last_word(path: &str) -> &str {
    path.rsplit(' ').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::no_command;

    fn said(within: &'static str, line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        no_command(within, &words)
    }

    #[test]
    fn suggests_closest_command_for_typo() {
        for (within, line, expected) in [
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
            assert_eq!(said(within, line), expected);
        }
    }
}
