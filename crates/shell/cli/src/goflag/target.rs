//! The variable bound to a flag, and the parsing of its value.

use std::collections::BTreeMap;

use syntax::{
    duration::{GoDuration, parse_with_days},
    strconv::{parse_bool, quote},
};

#[derive(Debug)]
pub(super) enum Target<'a> {
    Switch(&'a mut bool),
    Text(&'a mut String),
    OptionalText(&'a mut Option<String>),
    Int(&'a mut i64),
    Uint(&'a mut u64),
    Duration(&'a mut GoDuration),
    OptionalSwitch(&'a mut Option<bool>),
    OptionalUint(&'a mut Option<u64>),
    OptionalDuration(&'a mut Option<GoDuration>),
    DurationWithDays(&'a mut Option<GoDuration>),
    Pairs(&'a mut BTreeMap<String, String>),
    List(&'a mut Vec<String>),
    OneOrNamed(&'a mut Vec<String>),
}

const PARSE_ERROR: &str = "parse error";
const NOT_A_DURATION: &str = "give a duration such as 90s, 15m, 12h or 7d";
const OUT_OF_RANGE: &str = "value out of range";

impl Target<'_> {
    pub(super) const fn is_switch(&self) -> bool {
        matches!(self, Self::Switch(_) | Self::OptionalSwitch(_))
    }

    /// Formats the current value as Go prints flag defaults. Returns `None` for the zero value.
    pub(super) fn default_text(&self) -> Option<String> {
        match self {
            Self::Switch(true) => Some("true".to_owned()),
            Self::Text(text) if !text.is_empty() => Some(quote(text)),
            Self::Int(number) if **number != 0 => Some(number.to_string()),
            Self::Uint(number) if **number != 0 => Some(number.to_string()),
            Self::Duration(duration) if duration.0 != 0 => Some(duration.to_string()),
            _ => None,
        }
    }

    /// Parses `arg` and stores it in the variable.
    pub(super) fn set(&mut self, arg: &str) -> Result<(), String> {
        match self {
            Self::Switch(target) => **target = parse_bool(arg).ok_or(PARSE_ERROR)?,
            Self::Text(target) => arg.clone_into(target),
            Self::OptionalText(target) => **target = Some(arg.to_owned()),
            Self::Int(target) => **target = parse_int(arg)?,
            Self::Uint(target) => **target = parse_uint(arg)?,
            Self::Duration(target) => **target = parse_duration(arg)?,
            Self::OptionalSwitch(target) => **target = Some(parse_bool(arg).ok_or(PARSE_ERROR)?),
            Self::OptionalUint(target) => **target = Some(parse_uint(arg)?),
            Self::OptionalDuration(target) => **target = Some(parse_duration(arg)?),
            Self::DurationWithDays(target) => {
                **target = Some(parse_with_days(arg).map_err(|_| NOT_A_DURATION)?);
            }
            Self::Pairs(target) => {
                let (key, value) = arg
                    .split_once('=')
                    .ok_or_else(|| format!("Missing \"=\" value in argument: {arg}"))?;
                target.insert(key.to_owned(), value.to_owned());
            }
            Self::List(target) | Self::OneOrNamed(target) => target.push(arg.to_owned()),
        }
        Ok(())
    }
}

fn parse_duration(arg: &str) -> Result<GoDuration, &'static str> {
    arg.parse().map_err(|_| PARSE_ERROR)
}

pub(crate) fn parse_uint(arg: &str) -> Result<u64, &'static str> {
    let (radix, digits) = match arg.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &arg[2..]),
        [b'0', b'b' | b'B', ..] => (2, &arg[2..]),
        [b'0', b'o' | b'O', ..] => (8, &arg[2..]),
        [b'0', _, ..] => (8, &arg[1..]),
        _ => (10, arg),
    };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return Err(PARSE_ERROR);
    }
    u64::from_str_radix(digits, radix).map_err(|_| OUT_OF_RANGE)
}

fn parse_int(arg: &str) -> Result<i64, &'static str> {
    let (negative, digits) = match arg.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, arg.strip_prefix('+').unwrap_or(arg)),
    };
    let magnitude = i128::from(parse_uint(digits)?);
    i64::try_from(if negative { -magnitude } else { magnitude }).map_err(|_| OUT_OF_RANGE)
}
