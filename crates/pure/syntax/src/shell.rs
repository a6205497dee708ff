//! Shell quoting for commands that are printed for users to copy.

use std::fmt::Write;

/// Quotes a word for a POSIX shell.
///
/// A word with control characters is written as a `$(printf …)` substitution, because a terminal
/// interprets those characters even inside quotes. Command substitution drops any trailing newlines
/// of the word.
pub fn quoted(word: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "@%+=:,./_-".contains(c);
    if !word.is_empty() && word.chars().all(is_safe) {
        return word.to_owned();
    }
    if !word.contains(char::is_control) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let mut text = String::new();
    for c in word.chars() {
        match c {
            '\\' => text.push_str(r"\\"),
            '\'' => text.push_str(r"'\''"),
            c if c.is_control() => {
                for byte in c.encode_utf8(&mut [0; 4]).bytes() {
                    // Writing to a string cannot fail.
                    let _ = write!(text, r"\0{byte:03o}");
                }
            }
            c => text.push(c),
        }
    }
    format!("\"$(printf %b '{text}')\"")
}

/// Quotes the positional arguments of a `consul` command, prepending `--` if any could be mistaken
/// for a flag.
pub fn quote_arguments(words: &[&str]) -> String {
    let end_of_flags = if words.iter().any(|word| word.starts_with('-')) { "-- " } else { "" };
    let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
    format!("{end_of_flags}{}", words.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_shell_metacharacters() {
        assert_eq!(quoted("cluster-02"), "cluster-02");
        assert_eq!(quoted(""), "''");
        assert_eq!(quoted("a b;$(c)"), "'a b;$(c)'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }

    #[test]
    fn escapes_control_characters() {
        assert_eq!(quoted("a\u{3}\nreboot"), r#""$(printf %b 'a\0003\0012reboot')""#);
        assert_eq!(quoted("\u{9f}\\'"), r#""$(printf %b '\0302\0237\\'\''')""#);
    }

    #[test]
    fn arguments_are_never_parsed_as_flags() {
        assert_eq!(quote_arguments(&["web", "db"]), "web db");
        assert_eq!(quote_arguments(&["-http-addr=x:80", "@value"]), "-- -http-addr=x:80 @value");
    }
}
