//! Compares a response recorded from Consul with the actual response. The comparison is byte for
//! byte, except for run-specific values, transport details and JSON formatting.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use crate::difference::Difference;
use crate::mask::Normalizer;
use crate::step::{Request, Response};
use crate::{client_keys, json, unordered};
use product_tests::dig::Reply;

/// Transport-level headers, which are not compared. Some of these headers are not in the recordings
/// at all.
const TRANSPORT_HEADERS: [&str; 6] = [
    "connection",
    "content-length",
    "date",
    "transfer-encoding",
    "vary",
    "x-consul-translate-addresses",
];

/// Headers whose values vary between runs.
const VOLATILE_HEADERS: [&str; 4] =
    ["age", "x-consul-contenthash", "x-consul-index", "x-consul-lastcontact"];

static WHITESPACE_RUN: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"([^ \t])[ \t]+").expect("valid regex"));

/// Matches the commit index at the end of an `operator raft list-peers` row.
static COMMIT_INDEX: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?m) \d+ -$").expect("valid regex"));

/// Returns all differences between the recorded and the actual response to `request`. `normalizer`
/// maps the ports and paths in the actual response to the recorded ones.
pub(crate) fn compare(
    request: &Request,
    golden: &Response,
    actual: &Response,
    normalizer: &Normalizer,
) -> Vec<Difference> {
    let mut differences = Vec::new();
    match (golden, actual) {
        (
            Response::Http { status, headers, body },
            Response::Http { status: actual_status, headers: actual_headers, body: actual_body },
        ) => {
            if status != actual_status {
                differences.push(Difference::changed(
                    "status",
                    &status.to_string(),
                    &actual_status.to_string(),
                ));
            }
            compare_headers(headers, actual_headers, &mut differences);
            compare_bodies(request, body, actual_body, normalizer, &mut differences);
        }
        (
            Response::Command { exit, stdout, stderr },
            Response::Command { exit: actual_exit, stdout: actual_stdout, stderr: actual_stderr },
        ) => {
            if exit != actual_exit {
                differences.push(Difference::changed(
                    "exit",
                    &exit.to_string(),
                    &actual_exit.to_string(),
                ));
            }
            if client_keys::is_info(request) {
                let [golden, actual] =
                    [stdout, actual_stdout].map(|text| client_keys::parse_info(text));
                json::compare("stdout", &golden, &actual, normalizer, &mut differences);
            } else {
                compare_texts("stdout", stdout, actual_stdout, normalizer, &mut differences);
            }
            compare_texts("stderr", stderr, actual_stderr, normalizer, &mut differences);
        }
        (Response::Dig(golden), Response::Dig(actual)) => {
            compare_dns_replies(golden, actual, normalizer, &mut differences)
        }
        _ => differences.push(Difference::changed(
            "answer",
            &format!("{golden:?}"),
            &format!("{actual:?}"),
        )),
    }
    differences
}

fn compare_headers(
    golden: &BTreeMap<String, String>,
    actual: &BTreeMap<String, String>,
    differences: &mut Vec<Difference>,
) {
    for (name, value) in
        golden.iter().filter(|(name, _)| !TRANSPORT_HEADERS.contains(&name.as_str()))
    {
        let location = format!("header {name}");
        match actual.get(name) {
            None => differences.push(Difference::missing(&location, value)),
            Some(actual_value) if VOLATILE_HEADERS.contains(&name.as_str()) => {
                // `X-Consul-Index` must never be 0, because clients cannot use 0 in a blocking
                // query.
                if actual_value.is_empty() || (name == "x-consul-index" && actual_value == "0") {
                    differences.push(Difference::changed(&location, value, actual_value));
                }
            }
            Some(actual_value) if actual_value != value => {
                differences.push(Difference::changed(&location, value, actual_value))
            }
            Some(_) => {}
        }
    }
    let new = actual.iter().filter(|(name, _)| {
        !golden.contains_key(*name) && !TRANSPORT_HEADERS.contains(&name.as_str())
    });
    differences
        .extend(new.map(|(name, value)| Difference::extra(&format!("header {name}"), value)));
}

fn compare_bodies(
    request: &Request,
    golden: &str,
    actual: &str,
    normalizer: &Normalizer,
    differences: &mut Vec<Difference>,
) {
    let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
    match (parse(golden), parse(actual)) {
        (Some(mut golden), Some(mut actual)) => {
            client_keys::retain_compared_fields(request, &mut golden, &mut actual);
            unordered::sort_tags(request, &mut golden);
            unordered::sort_tags(request, &mut actual);
            json::compare("body", &golden, &actual, normalizer, differences);
        }
        (Some(_), None) => {
            differences.push(Difference::changed(
                "body",
                "JSON",
                &format!("{:?}", normalizer.mask(actual.trim_end())),
            ));
        }
        (None, Some(_)) => {
            differences.push(Difference::changed("body", &format!("{golden:?}"), "JSON"))
        }
        (None, None) => compare_texts(
            "body",
            golden.trim_end_matches('\n'),
            actual.trim_end_matches('\n'),
            normalizer,
            differences,
        ),
    }
}

/// Compares two texts after masking run-specific values. If both texts are JSON, reports the
/// differing values. Otherwise, reports the differing lines.
fn compare_texts(
    location: &str,
    golden: &str,
    actual: &str,
    normalizer: &Normalizer,
    differences: &mut Vec<Difference>,
) {
    let masked_golden =
        unordered::sort_meta(&normalize_columns(&Normalizer::default().mask(golden)));
    let masked_actual = unordered::sort_meta(&normalize_columns(&normalizer.mask(actual)));
    if masked_golden == masked_actual {
        return;
    }
    let count_before = differences.len();
    if let (Ok(golden), Ok(actual)) = (serde_json::from_str(golden), serde_json::from_str(actual)) {
        json::compare(location, &golden, &actual, normalizer, differences);
    }
    if differences.len() > count_before {
        return;
    }
    compare_lines(location, &masked_golden, &masked_actual, differences);
}

/// Compares two texts line by line, skipping their common leading and trailing lines.
fn compare_lines(location: &str, golden: &str, actual: &str, differences: &mut Vec<Difference>) {
    let (golden, actual): (Vec<&str>, Vec<&str>) =
        (golden.split('\n').collect(), actual.split('\n').collect());
    let shorter = golden.len().min(actual.len());
    let same = |(a, b): &(&&str, &&str)| a == b;
    let head = golden.iter().zip(&actual).take_while(same).count();
    let tail =
        golden.iter().rev().zip(actual.iter().rev()).take(shorter - head).take_while(same).count();
    let (golden, actual) = (&golden[head..golden.len() - tail], &actual[head..actual.len() - tail]);
    for row in 0..golden.len().max(actual.len()) {
        let location = format!("{location} line {}", head + row + 1);
        match (golden.get(row), actual.get(row)) {
            (Some(a), Some(b)) if a == b => {}
            (Some(a), Some(b)) => differences.push(Difference::changed(
                &location,
                &format!("{a:?}"),
                &format!("{b:?}"),
            )),
            (Some(a), None) => differences.push(Difference::missing(&location, &format!("{a:?}"))),
            (None, b) => {
                differences.push(Difference::extra(&location, &format!("{:?}", b.unwrap_or(&""))))
            }
        }
    }
}

/// Collapses whitespace within each line, because column widths depend on run-specific values. Also
/// masks the Raft commit index.
fn normalize_columns(text: &str) -> String {
    let lines: Vec<String> = text
        .split('\n')
        .map(|line| {
            WHITESPACE_RUN.replace_all(line, "$1 ").trim_end_matches([' ', '\t']).to_owned()
        })
        .collect();
    COMMIT_INDEX.replace_all(&lines.join("\n"), " INDEX -").into_owned()
}

fn compare_dns_replies(
    golden: &Reply,
    actual: &Reply,
    normalizer: &Normalizer,
    differences: &mut Vec<Difference>,
) {
    let sections = [
        ("dns status", std::slice::from_ref(&golden.status), std::slice::from_ref(&actual.status)),
        ("dns flags", std::slice::from_ref(&golden.flags), std::slice::from_ref(&actual.flags)),
        ("dns edns", std::slice::from_ref(&golden.edns), std::slice::from_ref(&actual.edns)),
        ("dns question", &golden.question, &actual.question),
        ("dns answer", &golden.answer, &actual.answer),
        ("dns authority", &golden.authority, &actual.authority),
        ("dns additional", &golden.additional, &actual.additional),
    ];
    for (location, golden, actual) in sections {
        let normalize = |records: &[String], normalizer: &Normalizer| {
            let mut records: Vec<String> =
                records.iter().map(|record| normalizer.mask(record)).collect();
            records.sort();
            records.join("; ")
        };
        let (golden, actual) =
            (normalize(golden, &Normalizer::default()), normalize(actual, normalizer));
        if golden != actual {
            differences.push(Difference::changed(location, &golden, &actual));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get_request(path: &str) -> Request {
        Request::Http { method: "GET".into(), path: path.into(), body: String::new() }
    }

    fn http_response(status: u16, headers: &[(&str, &str)], body: &str) -> Response {
        let headers =
            headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        Response::Http { status, headers, body: body.into() }
    }

    fn differences(golden: &Response, actual: &Response) -> Vec<String> {
        let differences = compare(&get_request("/v1/kv/a"), golden, actual, &Normalizer::default());
        differences.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn compares_headers_except_framing() {
        let golden = http_response(
            200,
            &[("x-consul-index", "5"), ("x-cache", "HIT"), ("transfer-encoding", "chunked")],
            "",
        );
        assert_eq!(
            differences(
                &golden,
                &http_response(
                    200,
                    &[("x-consul-index", "7"), ("x-cache", "HIT"), ("vary", "a")],
                    ""
                )
            ),
            [""; 0]
        );
        let actual = http_response(404, &[("x-consul-index", "0"), ("x-new", "1")], "");
        let expected = [
            "status: 200 became 404",
            "header x-cache: HIT is missing",
            "header x-consul-index: 5 became 0",
            "header x-new: 1 is new",
        ];
        assert_eq!(differences(&golden, &actual), expected);
    }

    #[test]
    fn compares_text_by_line_ignoring_column_widths() {
        let command = |stdout: &str, stderr: &str| Response::Command {
            exit: 0,
            stdout: stdout.into(),
            stderr: stderr.into(),
        };
        let golden = command("Name    State \nx       up\n", "");
        assert_eq!(differences(&golden, &command("Name  State\nx  up\n", "")), [""; 0]);
        let expected =
            ["stdout line 2: \"x up\" became \"x down\"", "stderr line 1: \"oh\" is new"];
        assert_eq!(differences(&golden, &command("Name State\nx down\n", "oh\n")), expected);
        assert_eq!(
            differences(&golden, &command("Name State\nx up", "")),
            ["stdout line 3: \"\" is missing"]
        );
        let more = command("Name State\nw up\nx up\n", "");
        assert_eq!(differences(&golden, &more), ["stdout line 2: \"w up\" is new"]);
        assert_eq!(differences(&golden, &command(" Name State\nx up\n", "")).len(), 1);
    }

    #[test]
    fn reports_body_that_is_not_json() {
        let actual = http_response(200, &[], "oops");
        assert_eq!(
            differences(&http_response(200, &[], "[]"), &actual),
            ["body: JSON became \"oops\""]
        );
    }
}
