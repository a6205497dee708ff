//! Conversion between days since the Unix epoch and proleptic Gregorian dates.

use time::{Date, Month, UtcDateTime};

/// Length of a day, in seconds. Unix time has no leap seconds, so all days are equally long.
pub(super) const SECONDS_PER_DAY: i64 = 86_400;
/// `0000-01-01T00:00:00Z`, as seconds since the Unix epoch.
pub(super) const FIRST_SECOND: i64 = -62_167_219_200;
/// `9999-12-31T23:59:59Z`, as seconds since the Unix epoch.
pub(super) const LAST_SECOND: i64 = 253_402_300_799;

const EPOCH_JULIAN_DAY: i64 = UtcDateTime::UNIX_EPOCH.to_julian_day() as i64;

/// Returns the date that is `days` days after 1970-01-01. The date must lie within the years 0 to
/// 9999.
pub(super) fn from_days(days: i64) -> Date {
    Date::from_julian_day((days + EPOCH_JULIAN_DAY) as i32).unwrap_or(Date::MAX)
}

/// Returns the number of days from 1970-01-01 to `date`.
pub(super) fn to_days(date: Date) -> i64 {
    i64::from(date.to_julian_day()) - EPOCH_JULIAN_DAY
}

/// Builds a date from a four-digit year and a two-digit month and day. The error names the field
/// that is out of range.
pub(super) fn date(year: i64, month: i64, day: i64) -> Result<Date, &'static str> {
    let month = Month::try_from(month as u8).map_err(|_| "month")?;
    Date::from_calendar_date(year as i32, month, day as u8).map_err(|_| "day")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversion_round_trips_for_ten_thousand_years() {
        let mut expected = (0, 1, 1);
        for days in FIRST_SECOND / SECONDS_PER_DAY..=LAST_SECOND / SECONDS_PER_DAY {
            let (year, month, day) = expected;
            let today = date(year, month, day).unwrap();
            assert_eq!(from_days(days), today);
            assert_eq!(to_days(today), days);
            expected = match date(year, month, day + 1) {
                Ok(_) => (year, month, day + 1),
                Err(_) if month < 12 => (year, month + 1, 1),
                Err(_) => (year + 1, 1, 1),
            };
        }
        assert_eq!(expected, (10_000, 1, 1));
    }

    #[test]
    fn the_epoch_is_day_zero() {
        assert_eq!(Ok(from_days(0)), date(1970, 1, 1));
    }
}
