//! The constraints in `ConsulVersion` and `EnvoyVersion`, such as `>= 1.26, < 2`.

use std::cmp::Ordering;

/// Version constraint operators. Two-character operators come first, so that `>=` is matched before
/// `>`.
const CONSTRAINT_OPERATORS: [&str; 7] = ["!=", ">=", "<=", "~>", "=", ">", "<"];

/// Returns the first malformed part of a comma-separated version constraint.
pub(crate) fn find_malformed_constraint(text: &str) -> Option<&str> {
    let is_malformed = |part: &&str| !is_version(split_operator(part).1);
    if text.is_empty() { None } else { text.split(',').find(is_malformed) }
}

/// Returns `true` if the release `version` meets `constraint`, and `false` if the constraint is
/// malformed.
pub fn satisfies(version: &str, constraint: &str) -> bool {
    let (actual, _) = parse(version);
    let is_met = |part: &str| {
        let (operator, text) = split_operator(part);
        let (bound, is_prerelease) = parse(text);
        let compare = |i: usize| actual.get(i).unwrap_or(&0).cmp(bound.get(i).unwrap_or(&0));
        let difference = (0..actual.len().max(bound.len())).map(compare).find(|it| it.is_ne());
        let tie = if is_prerelease { Ordering::Greater } else { Ordering::Equal };
        let order = difference.unwrap_or(tie);
        is_version(text)
            && match operator {
                "!=" => order.is_ne(),
                ">=" => order.is_ge(),
                "<=" => order.is_le(),
                ">" => order.is_gt(),
                "<" => order.is_lt(),
                // Only the last number in the constraint may be exceeded: `~> 1.2` admits 1.9, but
                // not 2.0.
                "~>" => order.is_ge() && (1..bound.len()).all(|i| compare(i - 1).is_eq()),
                _ => order.is_eq(),
            }
    };
    constraint.is_empty() || constraint.split(',').all(is_met)
}

fn split_operator(part: &str) -> (&'static str, &str) {
    let part = part.trim();
    let split =
        |operator: &'static str| Some((operator, part.strip_prefix(operator)?.trim_start()));
    CONSTRAINT_OPERATORS.into_iter().find_map(split).unwrap_or(("=", part))
}

/// Returns the numbers of a version, and `true` if it is a pre-release.
fn parse(text: &str) -> (Vec<u64>, bool) {
    let text = text.strip_prefix('v').unwrap_or(text);
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (numbers, rest) = text.split_at(end);
    let numbers = numbers.split('.').map(|number| number.parse().unwrap_or(u64::MAX));
    (numbers.collect(), !rest.is_empty() && !rest.starts_with('+'))
}

/// Returns `true` for dot-separated integers with optional pre-release and build parts, such as
/// `1.2` or `v1.2.3-beta1+build`.
fn is_version(text: &str) -> bool {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (text, build) = text.split_once('+').map_or((text, None), |(rest, b)| (rest, Some(b)));
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (numbers, release) = text.split_at(end);
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || "-~".contains(c))
    };
    let are_labels = |labels: &str| labels.split('.').all(is_label);
    numbers.split('.').all(|number| !number.is_empty())
        && (release.is_empty() || are_labels(release.strip_prefix('-').unwrap_or(release)))
        && build.is_none_or(are_labels)
}

#[cfg(test)]
mod tests {
    use super::{find_malformed_constraint, satisfies};

    #[test]
    fn version_must_satisfy_every_part() {
        for met in ["", "1.28.2", ">= 1.9, < 2", "~> 1.26", "~> 1.28.1", "!= 1.28", "> v1.28.2-rc1"]
        {
            assert!(satisfies("1.28.2", met), "{met}");
        }
        for unmet in ["1.28", "> 1.28.2", ">= 1, <= 1.28", "~> 1.27.0", "~> 1.29", "~> 0.9", "x"] {
            assert!(!satisfies("1.28.2", unmet), "{unmet}");
        }
    }

    #[test]
    fn constraint_syntax_matches_consul() {
        for good in
            ["", "1", ">= 1.15.0", "~>1.2, != v1.2.3-beta.1", "=1.0.0+ent", " < 2 ", "1.2rc1"]
        {
            assert_eq!(find_malformed_constraint(good), None, "{good}");
        }
        for (bad, part) in
            [("x", "x"), (">= 1, ", " "), ("1..2", "1..2"), ("=> 1", "=> 1"), ("1.-", "1.-")]
        {
            assert_eq!(find_malformed_constraint(bad), Some(part));
        }
    }
}
