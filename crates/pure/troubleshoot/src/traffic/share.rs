//! Words for a part of the latest calls, which leave no division to the reader.

/// Number of calls from which a percentage does not overstate the evidence.
const MIN_CALLS_FOR_PERCENT: u64 = 10;

/// Describes `count` of the `total` latest calls. `call` is their name in the singular.
pub(super) fn share(count: u64, total: u64, call: &str) -> String {
    // Rounding down keeps 100% for the case that every call is meant.
    match u128::from(count) * 100 / u128::from(total.max(1)) {
        100.. if total == 1 => format!("the latest {call}"),
        100.. => format!("all of the latest {call}s"),
        _ if total < MIN_CALLS_FOR_PERCENT => format!("{count} of the latest {total} {call}s"),
        0 => format!("{count} of the latest {call}s"),
        percent => format!("{percent}% of the latest {call}s"),
    }
}

#[cfg(test)]
mod tests {
    use model::{
        Timestamp,
        mesh::traffic::{Counts, Reason},
    };

    use super::*;
    use crate::{
        report::Code,
        traffic::{Assessment, Failures},
    };

    #[test]
    fn share_is_neither_rounded_to_all_nor_to_none() {
        for (count, total, expected) in [
            (1, 1, "the latest call"),
            (71, 71, "all of the latest calls"),
            (2, 3, "2 of the latest 3 calls"),
            (42, 71, "59% of the latest calls"),
            (999, 1_000, "99% of the latest calls"),
            (1, 1_000, "1 of the latest calls"),
            (u64::MAX - 1, u64::MAX, "99% of the latest calls"),
        ] {
            assert_eq!(share(count, total, "call"), expected);
        }
    }

    #[test]
    fn intermittent_failures_have_one_figure() {
        let start_age = std::time::Duration::from_secs(50);
        let failures = Some(Failures { count: 46, start_age, is_intermittent: true });
        let latest =
            Counts { calls: 71, failures: [(Reason::Reset, 42)].into(), ..Counts::default() };
        let seen = Assessment { latest, failures, ..Assessment::default() };
        let finding = seen.with_effect(Code::TrafficFailing.into(), Timestamp::from_millis(60_000));
        let lead = "59% of the latest calls failed.";
        assert_eq!(finding.effect, format!("{lead} The failures have been intermittent."));
        let undated = format!("{lead} The intermittent failures began 50s ago.");
        assert_eq!(seen.count_failures(), Some(undated));
    }
}
