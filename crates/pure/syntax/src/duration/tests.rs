//! Tests against results from Go's `time` package.

use proptest::prelude::*;

use super::*;

const PARSE_CASES: [(&str, i64); 24] = [
    ("0", 0),
    ("+0", 0),
    ("-0", 0),
    ("0s", 0),
    ("5s", 5_000_000_000),
    ("-5s", -5_000_000_000),
    ("+5s", 5_000_000_000),
    ("5.s", 5_000_000_000),
    (".5s", 500_000_000),
    ("1.004s", 1_004_000_000),
    ("12µs", 12_000),
    ("12μs", 12_000),
    ("12us", 12_000),
    ("10ns", 10),
    ("3h30m", 12_600_000_000_000),
    ("10.5s4m", 250_500_000_000),
    ("-2m3.4s", -123_400_000_000),
    ("1h15m30.918273645s", 4_530_918_273_645),
    ("0.3333333333333333333h", 1_200_000_000_000),
    ("9007199254740993ns", 9_007_199_254_740_993),
    ("9223372036854775807ns", i64::MAX),
    ("-9223372036854775808ns", i64::MIN),
    ("0.9223372036854775807h", 3_320_413_933_267),
    ("0.100000000000000000000h", 360_000_000_000),
];

#[test]
fn parses_like_go() {
    for (text, nanoseconds) in PARSE_CASES {
        assert_eq!(parse(text), Ok(GoDuration(nanoseconds)), "{text}");
    }
}

#[test]
fn errors_match_go() {
    for (text, message) in [
        ("", r#"time: invalid duration """#),
        ("-", r#"time: invalid duration "-""#),
        ("s", r#"time: invalid duration "s""#),
        (".", r#"time: invalid duration ".""#),
        (".s", r#"time: invalid duration ".s""#),
        (" 1s", r#"time: invalid duration " 1s""#),
        ("10", r#"time: missing unit in duration "10""#),
        ("1s5", r#"time: missing unit in duration "1s5""#),
        ("10x", r#"time: unknown unit "x" in duration "10x""#),
        ("1d", r#"time: unknown unit "d" in duration "1d""#),
        ("3000000h", r#"time: invalid duration "3000000h""#),
        ("9223372036854775808ns", r#"time: invalid duration "9223372036854775808ns""#),
        ("-9223372036854775809ns", r#"time: invalid duration "-9223372036854775809ns""#),
    ] {
        let error = parse(text).expect_err(text);
        assert_eq!(error.to_string(), message, "{text}");
    }
}

#[test]
fn formats_like_go() {
    for (nanoseconds, text) in [
        (0, "0s"),
        (1, "1ns"),
        (1_100, "1.1µs"),
        (2_200_000, "2.2ms"),
        (100_000_000, "100ms"),
        (1_500_000_000, "1.5s"),
        (60_000_000_000, "1m0s"),
        (3_600_000_000_000, "1h0m0s"),
        (245_001_000_000, "4m5.001s"),
        (-1_500_000_000, "-1.5s"),
        (i64::MAX, "2562047h47m16.854775807s"),
        (i64::MIN, "-2562047h47m16.854775808s"),
    ] {
        assert_eq!(GoDuration(nanoseconds).to_string(), text);
    }
    assert_eq!(std::format!("{:>5}", GoDuration::from_secs(2)), "   2s");
}

#[test]
fn converts_to_and_from_std_duration() {
    assert_eq!(GoDuration::from_millis(1_500).to_std(), Some(Duration::from_millis(1_500)));
    assert_eq!(GoDuration(-1).to_std(), None);
    assert_eq!(GoDuration::from_std(Duration::MAX), GoDuration(i64::MAX));
    assert_eq!(GoDuration::from_secs(i64::MIN), GoDuration(i64::MIN));
}

proptest! {
    #[test]
    fn format_parse_round_trips(nanoseconds: i64) {
        prop_assert_eq!(parse(&GoDuration(nanoseconds).to_string()), Ok(GoDuration(nanoseconds)));
    }

    #[test]
    fn arbitrary_input_never_panics(text in "[-+]?([0-9.]{0,22}[a-zµ]{0,3}){0,4}|.*") {
        let _ = parse(&text);
    }
}

#[test]
fn days_are_accepted_only_on_request() {
    for (days, hours) in [("7d", "168h"), ("1.5d", "36h"), ("-1d2h", "-26h")] {
        assert_eq!(parse_with_days(days), Ok(parse(hours).unwrap()));
        assert!(parse(days).is_err(), "{days}");
    }
    for text in ["d", "7", "7days", "106752d"] {
        assert!(parse_with_days(text).is_err(), "{text}");
    }
}
