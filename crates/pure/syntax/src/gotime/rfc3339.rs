//! RFC 3339 parser, as strict as Go's: uppercase `T` and `Z`, mandatory seconds, no leap seconds.

use super::{GoTime, TimeError, calendar};
use calendar::SECONDS_PER_DAY;

/// Parses `2026-11-22T21:06:24.558750372Z`, or the same with an offset such as `+01:00`.
///
/// Fractional digits beyond the ninth are dropped.
pub(super) fn parse(text: &str) -> Result<GoTime, TimeError> {
    let syntax = || TimeError::Syntax(text.to_owned());
    let fields = Fields::read(text).ok_or_else(syntax)?;
    fields.to_time().map_err(|part| TimeError::OutOfRange { part, text: text.to_owned() })
}

/// Timestamp components, before range validation.
struct Fields {
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    minute: i64,
    second: i64,
    nanoseconds: u32,
    offset_sign: i64,
    offset_hours: i64,
    offset_minutes: i64,
}

impl Fields {
    fn read(text: &str) -> Option<Self> {
        let mut reader = Reader { rest: text.as_bytes() };
        let mut fields = Self {
            year: reader.parse_digits(4)?,
            month: 0,
            day: 0,
            hour: 0,
            minute: 0,
            second: 0,
            nanoseconds: 0,
            offset_sign: 1,
            offset_hours: 0,
            offset_minutes: 0,
        };
        fields.month = reader.skip(b'-')?.parse_digits(2)?;
        fields.day = reader.skip(b'-')?.parse_digits(2)?;
        fields.hour = reader.skip(b'T')?.parse_digits(2)?;
        fields.minute = reader.skip(b':')?.parse_digits(2)?;
        fields.second = reader.skip(b':')?.parse_digits(2)?;
        // Go also accepts a decimal comma.
        if reader.skip(b'.').is_some() || reader.skip(b',').is_some() {
            fields.nanoseconds = reader.parse_fraction_nanos()?;
        }
        if reader.skip(b'Z').is_none() {
            fields.offset_sign = if reader.skip(b'-').is_some() {
                -1
            } else {
                reader.skip(b'+')?;
                1
            };
            fields.offset_hours = reader.parse_digits(2)?;
            fields.offset_minutes = reader.skip(b':')?.parse_digits(2)?;
        }
        reader.rest.is_empty().then_some(fields)
    }

    fn to_time(&self) -> Result<GoTime, &'static str> {
        let date = calendar::date(self.year, self.month, self.day)?;
        let checks = [
            ("hour", self.hour < 24),
            ("minute", self.minute < 60),
            ("second", self.second < 60),
            ("time zone offset", self.offset_hours < 24 && self.offset_minutes < 60),
        ];
        if let Some((part, _)) = checks.into_iter().find(|(_, in_range)| !in_range) {
            return Err(part);
        }
        let local = calendar::to_days(date) * SECONDS_PER_DAY
            + self.hour * 3600
            + self.minute * 60
            + self.second;
        let offset = self.offset_sign * (self.offset_hours * 3600 + self.offset_minutes * 60);
        GoTime::new(local - offset, self.nanoseconds).ok_or("year")
    }
}

/// A byte cursor over the input.
struct Reader<'a> {
    rest: &'a [u8],
}

impl Reader<'_> {
    /// Consumes `byte` if it is the next byte of the input. Otherwise returns `None` without
    /// advancing.
    fn skip(&mut self, byte: u8) -> Option<&mut Self> {
        self.rest = self.rest.strip_prefix(&[byte])?;
        Some(self)
    }

    fn digit(&mut self) -> Option<u8> {
        let (first, rest) = self.rest.split_first().filter(|(first, _)| first.is_ascii_digit())?;
        self.rest = rest;
        Some(first - b'0')
    }

    /// Parses exactly `digits` decimal digits.
    fn parse_digits(&mut self, digits: usize) -> Option<i64> {
        (0..digits)
            .try_fold(0, |parse_digits, _| Some(parse_digits * 10 + i64::from(self.digit()?)))
    }

    /// Parses one or more fractional digits into nanoseconds.
    fn parse_fraction_nanos(&mut self) -> Option<u32> {
        let mut scale = 100_000_000;
        let mut nanoseconds = u32::from(self.digit()?) * scale;
        while let Some(digit) = self.digit() {
            scale /= 10;
            nanoseconds += u32::from(digit) * scale;
        }
        Some(nanoseconds)
    }
}
