//! Tests for compatibility with Go's `flag` package.

use std::collections::BTreeMap;

use proptest::prelude::*;
use syntax::duration::GoDuration;
use syntax::flags::FlagError;

use super::FlagSet;

/// Target variables for the test flags, one for each flag type.
#[derive(Debug, Default, PartialEq)]
struct Values {
    name: String,
    token: Option<String>,
    cas: bool,
    n: i64,
    index: u64,
    wait: GoDuration,
    meta: BTreeMap<String, String>,
    tag: Vec<String>,
}

fn parse(line: &[&str]) -> Result<(Values, Vec<String>), FlagError> {
    parse_with_warnings(line).map(|(values, rest, _)| (values, rest))
}

fn parse_with_warnings(line: &[&str]) -> Result<(Values, Vec<String>, Vec<String>), FlagError> {
    let mut values = Values::default();
    let mut set = FlagSet::default();
    set.string(&mut values.name, "name", "");
    set.optional_string(&mut values.token, "token", "value", "");
    set.switch(&mut values.cas, "cas", "");
    set.int(&mut values.n, "n", "");
    set.uint(&mut values.index, "modify-index", "");
    set.duration(&mut values.wait, "wait", "");
    set.pairs(&mut values.meta, "meta", "");
    set.list(&mut values.tag, "tag", "");
    let rest = set.parse(line.iter().map(|arg| (*arg).to_owned()).collect())?;
    let warnings = set.warnings();
    drop(set);
    Ok((values, rest, warnings))
}

fn values(line: &[&str]) -> Values {
    let (values, rest) = parse(line).unwrap();
    assert_eq!(rest, Vec::<String>::new());
    values
}

fn parse_positional_args(line: &[&str]) -> Vec<String> {
    parse(line).unwrap().1
}

fn parse_error(line: &[&str]) -> String {
    parse(line).unwrap_err().to_string()
}

#[test]
fn accepts_one_or_two_dashes_with_or_without_equals() {
    for line in [
        &["-name", "cluster-02"][..],
        &["-name=cluster-02"],
        &["--name", "cluster-02"],
        &["--name=cluster-02"],
    ] {
        assert_eq!(values(line).name, "cluster-02");
    }
}

#[test]
fn repeated_flags_accumulate_and_last_key_wins() {
    let meta = values(&["-meta", "env=production", "-meta=region=us", "-meta", "env=test"]).meta;
    let pairs: Vec<_> = meta.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
    assert_eq!(pairs, [("env", "test"), ("region", "us")]);
    assert_eq!(values(&["-tag", "a", "-tag", "b", "-tag", "a"]).tag, ["a", "b", "a"]);
}

#[test]
fn replaced_value_causes_one_warning_without_the_value() {
    let warnings = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        parse_with_warnings(&words).unwrap().2
    };
    for (line, flag) in [
        ("-name a -name b -name c", "-name takes one value"),
        ("-token=secret --token other", "-token takes one value"),
        ("-cas -cas=false", "-cas takes one value"),
        ("-n 1 -n 2", "-n takes one value"),
        ("-modify-index 1 -modify-index 2", "-modify-index takes one value"),
        ("-wait 1s -wait 2s", "-wait takes one value"),
        ("-meta a=1 -meta b=2 -meta a=3", "-meta takes one value for the key \"a\""),
    ] {
        let expected = format!("{flag}, but was given several; only the last applies");
        assert_eq!(warnings(line), [expected]);
    }
    for line in ["-name a -name=a", "-cas -cas=true", "-tag a -tag b", "-meta a=1 -meta b=2"] {
        assert!(warnings(line).is_empty(), "{line}");
    }
}

#[test]
fn boolean_flag_takes_value_only_after_equals() {
    assert!(values(&["-cas"]).cas);
    assert!(!values(&["-cas", "-cas=false"]).cas);
    let (values, rest) = parse(&["-cas", "false"]).unwrap();
    assert!(values.cas);
    assert_eq!(rest, ["false"]);
}

#[test]
fn value_flag_consumes_next_arg_even_with_dash() {
    assert_eq!(values(&["-name", "-cas"]).name, "-cas");
    assert_eq!(values(&["-n", "-5"]).n, -5);
    assert_eq!(values(&["-name", "--"]).name, "--");
}

#[test]
fn parsing_stops_at_first_positional_arg() {
    assert_eq!(parse_positional_args(&["-cas", "k", "-5"]), ["k", "-5"]);
    assert_eq!(parse_positional_args(&["k", "-"]), ["k", "-"]);
    assert_eq!(parse_positional_args(&["-", "-cas"]), ["-", "-cas"]);
    assert_eq!(parse_positional_args(&["--", "-cas"]), ["-cas"]);
    assert_eq!(parse_positional_args(&["", "-cas"]), ["", "-cas"]);
}

#[test]
fn parses_values_like_go() {
    for (arg, cas) in [("1", true), ("t", true), ("True", true), ("F", false), ("0", false)] {
        assert_eq!(values(&[&format!("-cas={arg}")]).cas, cas);
    }
    for (arg, index) in [("0", 0), ("844", 844), ("0x1F", 31), ("017", 15), ("0b11", 3)] {
        assert_eq!(values(&["-modify-index", arg]).index, index);
    }
    assert_eq!(values(&["-n", "+7"]).n, 7);
    assert_eq!(values(&["-n=-9223372036854775808"]).n, i64::MIN);
    assert_eq!(values(&["-wait", "1m30s"]).wait, GoDuration(90_000_000_000));
    assert_eq!(values(&["-token="]).token, Some(String::new()));
    assert_eq!(values(&["-name=a=b"]).name, "a=b");
}

#[test]
fn error_messages_match_go() {
    for (line, text) in [
        (&["-x"][..], "flag provided but not defined: -x"),
        (&["--x=1"], "flag provided but not defined: -x"),
        (&["-name"], "flag needs an argument: -name"),
        (&["---x"], "bad flag syntax: ---x"),
        (&["-=x"], "bad flag syntax: -=x"),
        (&["-cas=maybe"], "invalid boolean value \"maybe\" for -cas: parse error"),
        (&["-n", "x"], "invalid value \"x\" for flag -n: parse error"),
        (
            &["-n", "0x8000000000000000"],
            "invalid value \"0x8000000000000000\" for flag -n: value out of range",
        ),
        (&["-modify-index=-1"], "invalid value \"-1\" for flag -modify-index: parse error"),
        (
            &["-modify-index=18446744073709551616"],
            "invalid value \"18446744073709551616\" for flag -modify-index: value out of range",
        ),
        (&["-wait", "5"], "invalid value \"5\" for flag -wait: parse error"),
        (
            &["-meta", "nope"],
            "invalid value \"nope\" for flag -meta: Missing \"=\" value in argument: nope",
        ),
    ] {
        assert_eq!(parse_error(line), text);
    }
}

proptest! {
    #[test]
    fn parsing_never_panics(line in prop::collection::vec("(-|--)?(name|cas|n|meta|wait|=|é|.){0,3}", 0..8)) {
        let args: Vec<&str> = line.iter().map(String::as_str).collect();
        drop(parse(&args));
    }

    #[test]
    fn args_after_double_dash_are_positional(line in prop::collection::vec(".*", 0..5)) {
        let mut args = vec!["-cas", "--"];
        args.extend(line.iter().map(String::as_str));
        prop_assert_eq!(parse_positional_args(&args), line);
    }
}
