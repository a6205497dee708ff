//! The dates of X.509 certificates, for code that cannot use `pki`. Nothing is verified.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use syntax::gotime::parse_rfc3339;

use crate::Timestamp;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
const MAX_NOTICE_SECONDS: i64 = 28 * 86_400;
/// Minimum warning time for a certificate that a person renews, however short its lifetime is.
pub const MANUAL_NOTICE_SECONDS: i64 = 3 * 86_400;

// DER tags.
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const VERSION: u8 = 0xa0;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Validity {
    pub not_before: Timestamp,
    pub not_after: Timestamp,
}

impl Validity {
    /// Returns the dates of each certificate in `pem`, in order. Skips those that are malformed.
    pub fn of_pem(pem: &str) -> impl Iterator<Item = Self> {
        pem.split("-----BEGIN CERTIFICATE-----").skip(1).filter_map(|block| {
            let text: String = block.split_once("-----END")?.0.split_whitespace().collect();
            Self::of_der(&STANDARD.decode(text).ok()?)
        })
    }

    /// Follows the structure in RFC 5280 section 4.1.
    fn of_der(mut der: &[u8]) -> Option<Self> {
        let (_, mut certificate) = next_element(&mut der)?;
        let (_, mut fields) = next_element(&mut certificate)?;
        // The optional version, the serial number, the algorithm and the issuer come first.
        for _ in 0..3 + usize::from(fields.first() == Some(&VERSION)) {
            next_element(&mut fields)?;
        }
        let (_, mut times) = next_element(&mut fields)?;
        Some(Self { not_before: next_time(&mut times)?, not_after: next_time(&mut times)? })
    }

    /// Returns `true` during the last 28 days, or the last 40% of a shorter lifetime, but at least
    /// `min_notice` seconds ahead.
    pub fn is_expiring(self, now: Timestamp, min_notice: i64) -> bool {
        let seconds_from = |at: Timestamp| self.not_after.0.saturating_sub(at.0) / NANOS_PER_SECOND;
        let notice = (seconds_from(self.not_before) / 10 * 4).min(MAX_NOTICE_SECONDS);
        seconds_from(now) < notice.max(min_notice)
    }
}

/// Removes the first DER element from `input`, and returns its tag and contents.
fn next_element<'a>(input: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let bytes: &'a [u8] = input;
    let (&[tag, first], rest) = bytes.split_first_chunk::<2>()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x83 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (digits.iter().fold(0, |sum, digit| (sum << 8) | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some((tag, contents))
}

fn next_time(input: &mut &[u8]) -> Option<Timestamp> {
    let (tag, contents) = next_element(input)?;
    let text = str::from_utf8(contents).ok()?;
    let text = match tag {
        UTC_TIME if text < "50" => format!("20{text}"),
        UTC_TIME => format!("19{text}"),
        GENERALIZED_TIME => text.to_owned(),
        _ => return None,
    };
    // A timestamp ends in 2262, and a certificate without an expiry date names the year 9999.
    let year = text.get(..4)?.clamp("1970", "2261");
    let [month, day, hour, minute, second] = [4, 6, 8, 10, 12].map(|at| text.get(at..at + 2));
    let text = format!("{year}-{}-{}T{}:{}:{}Z", month?, day?, hour?, minute?, second?);
    parse_rfc3339(&text).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
        [&[tag, 0x81, u8::try_from(contents.len()).unwrap()], contents].concat()
    }

    fn pem(has_version: bool, start: &str, end: &str) -> String {
        let times = [element(UTC_TIME, start.as_bytes()), element(0x18, end.as_bytes())].concat();
        let version = if has_version { element(VERSION, &[2, 1, 2]) } else { Vec::new() };
        let fields = [version, vec![2, 1, 7, 0x30, 0, 0x30, 0], element(0x30, &times)].concat();
        let text = STANDARD.encode(element(0x30, &element(0x30, &fields)));
        format!("-----BEGIN CERTIFICATE-----\r\n{text}\r\n-----END CERTIFICATE-----\n")
    }

    #[test]
    fn reads_the_dates_of_each_certificate_in_a_chain() {
        let chain = pem(true, "260102030405Z", "20510607080910Z")
            + "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
            + pem(false, "990102030405Z", "99991231235959Z").as_str();
        let dates =
            Validity::of_pem(&chain).map(|it| format!("{} {}", it.not_before, it.not_after));
        assert_eq!(
            dates.collect::<Vec<_>>(),
            [
                "2026-01-02T03:04:05Z 2051-06-07T08:09:10Z",
                "1999-01-02T03:04:05Z 2261-12-31T23:59:59Z"
            ]
        );
    }

    proptest! {
        #[test]
        fn arbitrary_input_never_panics(der in any::<Vec<u8>>(), time in ".{0,16}") {
            let _ = Validity::of_der(&der);
            let _ = Validity::of_pem(&pem(true, &time, &time)).count();
        }
    }
}
