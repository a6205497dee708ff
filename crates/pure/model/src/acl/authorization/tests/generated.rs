//! Differential tests against Consul 1.22's decisions on generated policies. Proconsul may be
//! stricter, but never more permissive. `tests/tests/it/acl_policies.rs` generates and records the
//! sample.

use serde::Deserialize;

use super::*;

const SAMPLE: &str = include_str!("../../../../tests/data/consul-policies.jsonl");

/// A recorded test case: the policies of one token and Consul's decisions for them.
#[derive(Debug, Deserialize)]
struct Case {
    accepted: Vec<String>,
    rejected: Vec<String>,
    /// Consul's decisions under the default policy `deny`, as one digit per probed permission (`1`
    /// if allowed). The field `allow` has the same format.
    deny: String,
    allow: String,
}

fn load_sample() -> (Vec<String>, Vec<Case>) {
    let mut lines = SAMPLE.lines();
    let probes = serde_json::from_str(lines.next().unwrap()).unwrap();
    (probes, lines.map(|line| serde_json::from_str(line).unwrap()).collect())
}

/// Returns `true` if the text may contain namespace or partition blocks, which Consul Community
/// Edition ignores.
fn has_tenancy_blocks(text: &str) -> bool {
    text.contains("namespace") || text.contains("partition")
}

/// Asserts that the rules allow nothing that Consul denied. Returns `true` if the rules also allow
/// everything that Consul allowed.
fn compare_with_consul(probes: &[String], case: &Case, rules: &[Rules]) -> bool {
    let mut is_exact = true;
    for (default, recorded) in
        [(DefaultPolicy::Deny, &case.deny), (DefaultPolicy::Allow, &case.allow)]
    {
        assert_eq!(recorded.len(), probes.len());
        let authorizer = Authorizer::new(Rules::merged(rules), default);
        for (probe, digit) in probes.iter().zip(recorded.chars()) {
            let (actual, consul) = (authorizer.allows(&parse_permission(probe)), digit == '1');
            assert!(consul || !actual, "{probe} under {default:?}: {:#?}", case.accepted);
            // Unlike in Consul, a rule also restricts case variants of a service name.
            is_exact &= actual == consul || probe.contains(char::is_uppercase);
        }
    }
    is_exact
}

/// Returns `true` if a policy has a name or access level with uppercase letters. Proconsul is
/// deliberately stricter than Consul for such policies.
fn has_uppercase(case: &Case) -> bool {
    let words = ["\"A\"", " A ", "WRITE", "Read", "DENY"];
    case.accepted.iter().any(|text| words.iter().any(|word| text.contains(word)))
}

#[test]
fn rejects_what_consul_rejects_except_legacy_forms() {
    let rejected: Vec<String> =
        load_sample().1.into_iter().flat_map(|case| case.rejected).collect();
    assert!(rejected.len() > 100);
    for text in rejected {
        let warnings = Rules::warnings(&text, &Tenancy::default());
        let is_extension = warnings.iter().any(|line| line.contains("Consul rejects this form"));
        assert!(Rules::parse(&text).is_err() || is_extension, "{text}");
    }
}

#[test]
fn accepts_what_consul_accepts_unless_ambiguous() {
    let accepted = load_sample().1.into_iter().flat_map(|case| case.accepted);
    for text in accepted.filter(|text| !has_tenancy_blocks(text)) {
        if let Err(error) = Rules::parse(&text) {
            let error = error.to_string();
            assert!(
                error.contains("has no label") || error.contains("after '='"),
                "{text}: {error}"
            );
        }
    }
}

#[test]
fn stored_policies_grant_no_more_than_in_consul() {
    let (probes, cases) = load_sample();
    let home = Tenancy::default();
    let mut exact = 0;
    for case in
        cases.iter().filter(|case| !case.accepted.iter().any(|text| has_tenancy_blocks(text)))
    {
        let rules: Vec<Rules> =
            case.accepted.iter().map(|text| Rules::load(text, &home).expect(text)).collect();
        let is_exact = compare_with_consul(&probes, case, &rules);
        let is_warned = case.accepted.iter().any(|text| !Rules::warnings(text, &home).is_empty());
        assert!(is_exact || is_warned || has_uppercase(case), "{:#?}", case.accepted);
        exact += usize::from(is_exact);
    }
    assert!(exact > cases.len() / 2, "{exact}");
}

#[test]
fn restored_policies_grant_the_same_as_in_consul() {
    let (probes, cases) = load_sample();
    for case in &cases {
        let restored = |text: &String| match Rules::rewrite_from_consul(text) {
            Some(rewritten) => Rules::parse(&rewritten.text).expect(text),
            None => Rules::load(text, &Tenancy::default()).expect(text),
        };
        let rules: Vec<Rules> = case.accepted.iter().map(restored).collect();
        assert!(
            compare_with_consul(&probes, case, &rules) || has_uppercase(case),
            "{:#?}",
            case.accepted
        );
    }
}
