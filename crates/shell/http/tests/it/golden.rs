//! Replays a sequence of requests against two clusters, and compares the responses with those
//! recorded from Consul 1.22.

use std::{collections::BTreeMap, time::Duration};

use product_tests::poll::WAIT_TIMEOUT;
use serde_json::Value;
use tokio::time::{Instant, interval};

use crate::{
    cluster::{Cluster, TestResponse},
    mask,
    transcript::{Step, parse},
};

const TRANSCRIPTS: [(&str, &str); 8] = [
    ("01-fresh-server", include_str!("../data/01-fresh-server.txt")),
    ("02-register-services", include_str!("../data/02-register-services.txt")),
    ("03-generate-token", include_str!("../data/03-generate-token.txt")),
    ("04-establish", include_str!("../data/04-establish.txt")),
    ("05-export", include_str!("../data/05-export.txt")),
    ("06-authorise", include_str!("../data/06-authorise.txt")),
    ("07-change-and-unexport", include_str!("../data/07-change-and-unexport.txt")),
    ("08-delete", include_str!("../data/08-delete.txt")),
];

/// Headers excluded from comparison: transport-dependent ones and our extensions.
const IGNORED_HEADERS: [&str; 11] = [
    "content-length",
    "date",
    // The Consul recordings do not include `Vary`.
    "vary",
    "x-consul-peer-state",
    "x-consul-peer-freshness",
    "x-consul-peer-age-ms",
    "x-consul-peer-index",
    "x-consul-peer-synced",
    "x-consul-peer-trouble",
    "x-consul-peer-answered",
    "x-consul-warning",
];

#[tokio::test(flavor = "multi_thread")]
async fn walkthrough_matches_consul_recording() {
    let mut clusters = [
        Cluster::start_matching_fixtures("alpha").await,
        Cluster::start_matching_fixtures("beta").await,
    ];
    let [alpha, beta] = &mut clusters;
    beta.add_port_mappings_from(alpha);
    let mut tokens: BTreeMap<String, String> = BTreeMap::new();
    let mut mismatches = Vec::new();
    let mut steps = 0;
    // All steps share one deadline, which bounds the run time if many of them fail to match.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    for (chapter, text) in TRANSCRIPTS {
        for mut step in parse(text) {
            steps += 1;
            for (name, token) in &tokens {
                step.body = step.body.replace(&format!("{{{name}}}"), token);
            }
            let cluster = &clusters[usize::from(step.cluster == "beta")];
            let response = run_step(cluster, &step, deadline).await;
            if let Some(name) = step.note.split("keep ").nth(1) {
                let token = response.json()["PeeringToken"].as_str().map(str::to_owned);
                tokens.insert(name.to_owned(), token.expect("a token"));
            }
            if let Some(difference) = describe_mismatch(&step, &response) {
                mismatches.push(format!("{chapter}: {} {}\n{difference}", step.method, step.path));
            }
        }
    }
    assert!(
        mismatches.is_empty(),
        "{} of {steps} steps differ:\n{}",
        mismatches.len(),
        mismatches.join("\n")
    );
    for cluster in &clusters {
        cluster.agent.shutdown().await;
    }
}

/// Sends the step's request. A write is sent once; a read is retried until its response matches the
/// recording or the deadline passes.
async fn run_step(cluster: &Cluster, step: &Step, deadline: Instant) -> TestResponse {
    let mut ticker = interval(Duration::from_millis(25));
    loop {
        ticker.tick().await;
        let response = cluster.call(&step.method, &step.path, step.body.trim_end()).await;
        let done = step.method != "GET" || describe_mismatch(step, &response).is_none();
        if done || Instant::now() > deadline {
            return response;
        }
    }
}

/// Returns a description of how `response` differs from the recorded response, or `None` if they
/// match.
fn describe_mismatch(step: &Step, response: &TestResponse) -> Option<String> {
    let (recorded, actual) = (recorded_headers(step), actual_headers(response));
    if response.status != step.status {
        return Some(format!(
            "  status {} instead of {}: {}",
            response.status, step.status, response.body
        ));
    }
    if recorded != actual {
        return Some(format!("  headers {actual:?}\n  instead of {recorded:?}"));
    }
    let recorded = step.response_body.trim_end();
    if let Some(prefix) = recorded.strip_suffix('…') {
        let matches = response.body.starts_with(prefix) && !response.body.is_empty();
        return (!matches).then(|| format!("  {:?} instead of {recorded:?}", response.body));
    }
    let sort_lists = step.path.starts_with("/v1/catalog/services");
    let (recorded, actual) =
        (mask::mask_body(recorded, sort_lists), mask::mask_body(&response.body, sort_lists));
    (recorded != actual).then(|| first_difference("", &recorded, &actual))
}

fn recorded_headers(step: &Step) -> BTreeMap<String, String> {
    let pairs = step.headers.iter().filter_map(|line| line.split_once(": "));
    pairs.map(|(name, value)| masked_header(&name.to_ascii_lowercase(), value)).collect()
}

fn actual_headers(response: &TestResponse) -> BTreeMap<String, String> {
    let compared =
        response.headers.iter().filter(|(name, _)| !IGNORED_HEADERS.contains(&name.as_str()));
    compared.map(|(name, value)| masked_header(name, value)).collect()
}

fn masked_header(name: &str, value: &str) -> (String, String) {
    let value = if name == "x-consul-index" { "*" } else { value };
    (name.to_owned(), value.to_owned())
}

fn first_difference(path: &str, recorded: &Value, actual: &Value) -> String {
    match (recorded, actual) {
        (Value::Object(a), Value::Object(b)) => {
            for key in a.keys().chain(b.keys()) {
                let (a, b) = (a.get(key), b.get(key));
                if a != b {
                    let (a, b) = (a.unwrap_or(&Value::Null), b.unwrap_or(&Value::Null));
                    return first_difference(&format!("{path}.{key}"), a, b);
                }
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (index, (a, b)) in a.iter().zip(b).enumerate() {
                if a != b {
                    return first_difference(&format!("{path}[{index}]"), a, b);
                }
            }
        }
        _ => {}
    }
    format!("  at {path}: {actual} instead of {recorded}")
}
