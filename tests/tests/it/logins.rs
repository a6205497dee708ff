//! Differential test of ACL login decisions against Consul, using generated selectors, claim sets
//! and bind names. Proconsul may be stricter in the cases that this module exempts, but must never
//! be more permissive.
//!
//! The expected decisions come from a golden file recorded from Consul. Before a release, a test
//! also generates a corpus and runs it against the binary in `CONSUL_ORACLE`.
//! `LOGINS_SEED=N` reproduces a corpus, and `LOGINS_RECORD=1` regenerates the golden file from a
//! smaller corpus.

mod grammar;
mod oracle;
mod proconsul;

use std::{env, fs, path::PathBuf};

use product_tests::{print_notice, project, random::Random};
use serde_json::{Value, json};

use grammar::Corpus;

/// Login decisions made by Consul or Proconsul for each test case in a corpus.
#[derive(Debug, Default)]
struct Decisions {
    /// One string per selector, with one digit per claim set: `1` if the selector matched and `0`
    /// if not. The string is empty if the binding rule was rejected.
    selectors: Vec<String>,
    /// Bound names, with one list per (bind type, bind name) pair and one entry per claim set. An
    /// entry is empty if nothing was bound.
    names: Vec<Vec<String>>,
    /// Login result of each JWT test case: `true` if the login succeeded.
    tokens: Vec<bool>,
}

fn sample_path() -> PathBuf {
    project::path("tests/data/logins/consul-1.22.jsonl")
}

/// Serializes each case as a JSON array of its kind, its input and Consul's decision.
fn serialize_recording(corpus: &Corpus, consul: &Decisions) -> String {
    let claims = corpus.claims.iter().map(|claims| json!(["claims", claims]));
    let selectors = corpus.selectors.iter().zip(&consul.selectors);
    let names = corpus.names.iter().zip(&consul.names);
    let tokens = corpus.tokens.iter().zip(&consul.tokens);
    claims
        .chain(selectors.map(|(selector, matches)| json!(["selector", selector, matches])))
        .chain(names.map(|(name, bound)| json!(["name", name, bound])))
        .chain(tokens.map(|(token, is_valid)| json!(["token", token, is_valid])))
        .map(|line| format!("{line}\n"))
        .collect()
}

fn parse_recording(text: &str) -> (Corpus, Decisions) {
    let (mut corpus, mut consul) = (Corpus::default(), Decisions::default());
    for line in text.lines() {
        let mut line: Value = serde_json::from_str(line).unwrap();
        let (input, decision) = (line[1].take(), line.get(2).cloned().unwrap_or_default());
        match line[0].as_str().unwrap() {
            "claims" => corpus.claims.push(input),
            "selector" => {
                corpus.selectors.push(serde_json::from_value(input).unwrap());
                consul.selectors.push(serde_json::from_value(decision).unwrap());
            }
            "name" => {
                corpus.names.push(serde_json::from_value(input).unwrap());
                consul.names.push(serde_json::from_value(decision).unwrap());
            }
            "token" => {
                corpus.tokens.push(input);
                consul.tokens.push(decision == true);
            }
            other => panic!("unknown kind of line: {other}"),
        }
    }
    (corpus, consul)
}

/// Returns `true` if Proconsul may reject a match that Consul accepts. The exempt cases are: a
/// regular expression or empty string compared with a missing claim, a non-UTF-8 string, and a
/// number that Consul rounds.
fn may_be_stricter(selector: &str, claims: &Value) -> bool {
    ["matches", "\"\"", "``", "\\xff"].iter().any(|part| selector.contains(part))
        || has_huge_number(claims)
}

fn has_huge_number(claims: &Value) -> bool {
    match claims {
        Value::Number(number) => number.as_f64().is_some_and(|number| number.abs() > 9e15),
        Value::Array(items) => items.iter().any(has_huge_number),
        Value::Object(fields) => fields.values().any(has_huge_number),
        _ => false,
    }
}

fn find_differences(corpus: &Corpus, consul: &Decisions) -> Vec<String> {
    let actual = proconsul::compute_decisions(corpus);
    let mut differences = Vec::new();
    for (index, selector) in corpus.selectors.iter().enumerate() {
        let differs = |(claims_index, claims): &(usize, &Value)| {
            let matches = |decisions: &Decisions| {
                decisions.selectors[index].as_bytes().get(*claims_index) == Some(&b'1')
            };
            let (actual, expected) = (matches(&actual), matches(consul));
            actual != expected && (actual || !may_be_stricter(selector, claims))
        };
        if let Some((claims_index, claims)) = corpus.claims.iter().enumerate().find(differs) {
            let actual = actual.selectors[index].get(claims_index..=claims_index);
            differences.push(format!("{selector:?} with {claims}: Proconsul {actual:?}"));
        }
    }
    for (index, name) in corpus.names.iter().enumerate() {
        for (claims_index, claims) in corpus.claims.iter().enumerate() {
            let (actual, expected) =
                (&actual.names[index][claims_index], &consul.names[index][claims_index]);
            // Proconsul is allowed to bind nothing where Consul folds the Kelvin sign or the dotted
            // capital I to ASCII, evaluates a HIL (HashiCorp Interpolation Language) expression, or
            // rounds a large number.
            let is_exempt = claims.to_string().contains(['\u{212a}', '\u{130}'])
                || name.1.contains('"')
                || has_huge_number(claims);
            if actual != expected && !(actual.is_empty() && is_exempt) {
                differences.push(format!(
                    "{name:?} with {claims}: Proconsul {actual:?}, Consul {expected:?}"
                ));
            }
        }
    }
    for (index, case) in corpus.tokens.iter().enumerate() {
        let (actual, expected) = (actual.tokens[index], consul.tokens[index]);
        if actual != expected && (actual || case["is_odd"] != true) {
            differences.push(format!("{case}: Proconsul {actual}, Consul {expected}"));
        }
    }
    differences
}

fn assert_no_differences(corpus: &Corpus, consul: &Decisions) {
    let differences = find_differences(corpus, consul);
    let first = differences[..differences.len().min(40)].join("\n");
    assert!(differences.is_empty(), "{} differences, among them:\n{first}", differences.len());
}

#[test]
fn never_more_permissive_than_recorded_consul() {
    let (corpus, consul) = parse_recording(&fs::read_to_string(sample_path()).unwrap());
    // The recording is useful only if it has enough valid tokens, rejected selectors, and selectors
    // that match some claim sets but not others.
    let is_discriminating = |matches: &&String| matches.contains('0') && matches.contains('1');
    assert!(consul.selectors.iter().filter(is_discriminating).count() >= 100);
    assert!(consul.selectors.iter().filter(|matches| matches.is_empty()).count() >= 30);
    assert!(consul.tokens.iter().filter(|is_valid| **is_valid).count() >= 30);
    assert_no_differences(&corpus, &consul);
}

#[test]
#[ignore = "release: consul"]
fn never_more_permissive_than_live_consul() {
    let binary = product_tests::binary::oracle();
    let seed =
        env::var("LOGINS_SEED").map_or_else(|_| Random::fresh_seed(), |s| s.parse().unwrap());
    print_notice(&format!("LOGINS_SEED={seed}"));
    let is_recording = env::var_os("LOGINS_RECORD").is_some();
    let corpus = Corpus::generate(seed, if is_recording { 500 } else { 1_500 });
    let consul = oracle::collect_decisions(&binary, &corpus);
    if is_recording {
        fs::write(sample_path(), serialize_recording(&corpus, &consul)).unwrap();
    }
    assert_no_differences(&corpus, &consul);
}
