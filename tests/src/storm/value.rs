//! Derives KV values from the write's sequence number, so that every byte of a response can be
//! verified.

use super::ledger::Content;
use crate::random::Random;

/// Maximum length of a value, in bytes.
pub(super) const MAX_VALUE_LEN: u64 = 60_000;
/// Length of the sequence number at the start of each value, in bytes. No value is shorter than
/// this prefix.
const SEQUENCE_PREFIX_LEN: usize = 10;

/// Generates the value for write `number`, between `SEQUENCE_PREFIX_LEN` and `MAX_VALUE_LEN` bytes
/// of text.
pub(super) fn for_write(number: u64) -> String {
    let mut random = Random::seeded(number);
    let limit =
        [SEQUENCE_PREFIX_LEN as u64, 1_000, MAX_VALUE_LEN, MAX_VALUE_LEN][random.below(4) as usize];
    render(
        number,
        SEQUENCE_PREFIX_LEN + random.below(limit - SEQUENCE_PREFIX_LEN as u64 + 1) as usize,
    )
}

/// Returns the value for a key that is written only once. These values are short because such keys
/// accumulate over the run.
pub(super) fn for_permanent_key(number: u64) -> String {
    render(number, SEQUENCE_PREFIX_LEN + Random::seeded(number).below(90) as usize)
}

/// Returns the sequence number of the write that produced `bytes`, or `Content::Corrupt` if no
/// write produces that value.
pub(super) fn parse(bytes: &[u8]) -> Content {
    let prefix =
        bytes.get(..SEQUENCE_PREFIX_LEN).and_then(|prefix| std::str::from_utf8(prefix).ok());
    let Some(number) = prefix.and_then(|prefix| prefix.parse().ok()) else {
        return Content::Corrupt;
    };
    if for_write(number).as_bytes() == bytes || for_permanent_key(number).as_bytes() == bytes {
        Content::Write(number)
    } else {
        Content::Corrupt
    }
}

/// Builds a value of `length` bytes: the zero-padded `number`, followed by filler letters that
/// depend on `number`.
fn render(number: u64, length: usize) -> String {
    const LETTERS: &str = "abcdefghijklmnopqrstuvwxyz";
    let (front, back) = LETTERS.split_at((number % LETTERS.len() as u64) as usize);
    let mut text = format!("{number:0SEQUENCE_PREFIX_LEN$}");
    text.push_str(&format!("{back}{front}").repeat(length / LETTERS.len() + 1));
    text.truncate(length);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_generated_values_and_detects_changes() {
        for number in 1..200 {
            let value = for_write(number);
            assert!((10..=60_000).contains(&value.len()));
            assert_eq!(parse(value.as_bytes()), Content::Write(number));
            assert_eq!(parse(for_permanent_key(number).as_bytes()), Content::Write(number));
            let shorter = &value.as_bytes()[..value.len() - 1];
            assert_eq!(parse(shorter), Content::Corrupt);
            assert_eq!(parse(format!("{value}.").as_bytes()), Content::Corrupt);
        }
        assert_eq!(parse(b""), Content::Corrupt);
        assert!((1..200).any(|number| for_write(number).len() > 40_000));
        assert!((1..200).any(|number| for_write(number).len() < 100));
    }
}
