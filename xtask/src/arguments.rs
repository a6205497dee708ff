//! Parses a subcommand's arguments: switches, and options as `--name=value` or `--name value`.

/// Parses `args` into `(name, value)` pairs, in order. The names in `switches` take no value. An
/// argument that is neither a switch nor an option with a value produces an error message that ends
/// with `usage`.
pub(crate) fn parse<'a>(
    args: &'a [String],
    switches: &[&str],
    usage: &str,
) -> Result<Vec<(&'a str, Option<&'a str>)>, String> {
    let mut parsed = Vec::new();
    let mut args = args.iter().map(String::as_str);
    while let Some(arg) = args.next() {
        if switches.contains(&arg) {
            parsed.push((arg, None));
            continue;
        }
        let pair = arg.split_once('=').or_else(|| Some((arg, args.next()?)));
        let (name, value) = pair
            .filter(|(name, _)| name.starts_with("--"))
            .ok_or_else(|| unexpected_argument_error(arg, usage))?;
        parsed.push((name, Some(value)));
    }
    Ok(parsed)
}

/// Formats the error for an unknown argument or an invalid value.
pub(crate) fn unexpected_argument_error(arg: &str, usage: &str) -> String {
    format!("unexpected \"{arg}\"; usage: {usage}")
}

/// Parses a nonzero number.
pub(crate) fn parse_positive<N: std::str::FromStr + PartialEq + From<u8>>(
    value: &str,
) -> Option<N> {
    value.parse().ok().filter(|number| *number != N::from(0))
}

/// Splits a command line into arguments.
#[cfg(test)]
pub(crate) fn split_args(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<String, String> {
        parse(&split_args(line), &["--keep"], "verb").map(|pairs| format!("{pairs:?}"))
    }

    #[test]
    fn accepts_both_value_forms_and_rejects_missing_value() {
        let pairs = r#"[("--a", Some("1=2")), ("--keep", None), ("--b", Some("x"))]"#;
        assert_eq!(parse_line("--a=1=2 --keep --b x").unwrap(), pairs);
        assert_eq!(parse_line("--a").unwrap_err(), "unexpected \"--a\"; usage: verb");
        assert!(parse_line("a b").is_err() && parse_line("a=b").is_err());
    }
}
