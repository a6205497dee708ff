//! Compares a recorded response with ours, byte for byte apart from run-specific values, transport
//! details and JSON formatting.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

use crate::difference::Difference;
use crate::mask::Normalizer;
use crate::step::{Request, Response};
use crate::{client_keys, json, unordered};
use product_tests::dig::Reply;

/// Transport-level headers, which are ignored. The recorder also omitted some of them.
const FRAMING: [&str; 6] = [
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

static BLANKS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"([^ \t])[ \t]+").expect("valid regex"));

/// Matches the commit index at the end of an `operator raft list-peers` row.
static COMMIT_INDEX: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?m) \d+ -$").expect("valid regex"));

/// Returns all differences between the two responses to `request`. `view` normalizes our side.
pub(crate) fn compare(
    request: &Request,
    golden: &Response,
    ours: &Response,
    view: &Normalizer,
) -> Vec<Difference> {
    let mut found = Vec::new();
    match (golden, ours) {
        (
            Response::Http { status, headers, body },
            Response::Http { status: our_status, headers: our_headers, body: our_body },
        ) => {
            if status != our_status {
                found.push(Difference::new("status", &status.to_string(), &our_status.to_string()));
            }
            compare_headers(headers, our_headers, &mut found);
            compare_bodies(request, body, our_body, view, &mut found);
        }
        (
            Response::Command { exit, stdout, stderr },
            Response::Command { exit: our_exit, stdout: our_stdout, stderr: our_stderr },
        ) => {
            if exit != our_exit {
                found.push(Difference::new("exit", &exit.to_string(), &our_exit.to_string()));
            }
            if client_keys::is_info(request) {
                let [golden, ours] = [stdout, our_stdout].map(|text| client_keys::parse_info(text));
                json::compare("stdout", &golden, &ours, view, &mut found);
            } else {
                compare_texts("stdout", stdout, our_stdout, view, &mut found);
            }
            compare_texts("stderr", stderr, our_stderr, view, &mut found);
        }
        (Response::Dig(golden), Response::Dig(ours)) => {
            compare_replies(golden, ours, view, &mut found)
        }
        _ => found.push(Difference::new("answer", &format!("{golden:?}"), &format!("{ours:?}"))),
    }
    found
}

fn compare_headers(
    golden: &BTreeMap<String, String>,
    ours: &BTreeMap<String, String>,
    found: &mut Vec<Difference>,
) {
    for (name, value) in golden.iter().filter(|(name, _)| !FRAMING.contains(&name.as_str())) {
        let location = format!("header {name}");
        match ours.get(name) {
            None => found.push(Difference::missing(&location, value)),
            Some(actual) if VOLATILE_HEADERS.contains(&name.as_str()) => {
                // The index must never be 0, or clients could not block on it.
                if actual.is_empty() || (name == "x-consul-index" && actual == "0") {
                    found.push(Difference::new(&location, value, actual));
                }
            }
            Some(actual) if actual != value => {
                found.push(Difference::new(&location, value, actual))
            }
            Some(_) => {}
        }
    }
    let new = ours
        .iter()
        .filter(|(name, _)| !golden.contains_key(*name) && !FRAMING.contains(&name.as_str()));
    found.extend(new.map(|(name, value)| Difference::extra(&format!("header {name}"), value)));
}

fn compare_bodies(
    request: &Request,
    golden: &str,
    ours: &str,
    view: &Normalizer,
    found: &mut Vec<Difference>,
) {
    let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
    match (parse(golden), parse(ours)) {
        (Some(mut golden), Some(mut ours)) => {
            client_keys::retain_client_keys(request, &mut golden, &mut ours);
            unordered::sort(request, &mut golden);
            unordered::sort(request, &mut ours);
            json::compare("body", &golden, &ours, view, found);
        }
        (Some(_), None) => {
            found.push(Difference::new(
                "body",
                "JSON",
                &format!("{:?}", view.mask(ours.trim_end())),
            ));
        }
        (None, Some(_)) => found.push(Difference::new("body", &format!("{golden:?}"), "JSON")),
        (None, None) => compare_texts(
            "body",
            golden.trim_end_matches('\n'),
            ours.trim_end_matches('\n'),
            view,
            found,
        ),
    }
}

/// Reports the differing values if both texts are JSON, and otherwise the differing lines.
fn compare_texts(
    location: &str,
    golden: &str,
    ours: &str,
    view: &Normalizer,
    found: &mut Vec<Difference>,
) {
    let masked_golden =
        unordered::sort_meta(&normalize_columns(&Normalizer::default().mask(golden)));
    let masked_ours = unordered::sort_meta(&normalize_columns(&view.mask(ours)));
    if masked_golden == masked_ours {
        return;
    }
    let count_before = found.len();
    if let (Ok(golden), Ok(ours)) = (serde_json::from_str(golden), serde_json::from_str(ours)) {
        json::compare(location, &golden, &ours, view, found);
    }
    if found.len() > count_before {
        return;
    }
    compare_lines(location, &masked_golden, &masked_ours, found);
}

/// Compares line by line after skipping the common prefix and suffix.
fn compare_lines(location: &str, golden: &str, ours: &str, found: &mut Vec<Difference>) {
    let (golden, ours): (Vec<&str>, Vec<&str>) =
        (golden.split('\n').collect(), ours.split('\n').collect());
    let shorter = golden.len().min(ours.len());
    let same = |(a, b): &(&&str, &&str)| a == b;
    let head = golden.iter().zip(&ours).take_while(same).count();
    let tail =
        golden.iter().rev().zip(ours.iter().rev()).take(shorter - head).take_while(same).count();
    let (golden, ours) = (&golden[head..golden.len() - tail], &ours[head..ours.len() - tail]);
    for row in 0..golden.len().max(ours.len()) {
        let location = format!("{location} line {}", head + row + 1);
        match (golden.get(row), ours.get(row)) {
            (Some(a), Some(b)) if a == b => {}
            (Some(a), Some(b)) => {
                found.push(Difference::new(&location, &format!("{a:?}"), &format!("{b:?}")))
            }
            (Some(a), None) => found.push(Difference::missing(&location, &format!("{a:?}"))),
            (None, b) => {
                found.push(Difference::extra(&location, &format!("{:?}", b.unwrap_or(&""))))
            }
        }
    }
}

/// Collapses whitespace within each line, since column widths depend on masked cells.
fn normalize_columns(text: &str) -> String {
    let lines: Vec<String> = text
        .split('\n')
        .map(|line| BLANKS.replace_all(line, "$1 ").trim_end_matches([' ', '\t']).to_owned())
        .collect();
    COMMIT_INDEX.replace_all(&lines.join("\n"), " INDEX -").into_owned()
}

fn compare_replies(golden: &Reply, ours: &Reply, view: &Normalizer, found: &mut Vec<Difference>) {
    let sections = [
        ("dns status", std::slice::from_ref(&golden.status), std::slice::from_ref(&ours.status)),
        ("dns flags", std::slice::from_ref(&golden.flags), std::slice::from_ref(&ours.flags)),
        ("dns edns", std::slice::from_ref(&golden.edns), std::slice::from_ref(&ours.edns)),
        ("dns question", &golden.question, &ours.question),
        ("dns answer", &golden.answer, &ours.answer),
        ("dns authority", &golden.authority, &ours.authority),
        ("dns additional", &golden.additional, &ours.additional),
    ];
    for (location, golden, ours) in sections {
        let normalize = |records: &[String], view: &Normalizer| {
            let mut records: Vec<String> = records.iter().map(|record| view.mask(record)).collect();
            records.sort();
            records.join("; ")
        };
        let (golden, ours) = (normalize(golden, &Normalizer::default()), normalize(ours, view));
        if golden != ours {
            found.push(Difference::new(location, &golden, &ours));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str) -> Request {
        Request::Http { method: "GET".into(), path: path.into(), body: String::new() }
    }

    fn http(status: u16, headers: &[(&str, &str)], body: &str) -> Response {
        let headers =
            headers.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        Response::Http { status, headers, body: body.into() }
    }

    fn found(golden: &Response, ours: &Response) -> Vec<String> {
        let found = compare(&get("/v1/kv/a"), golden, ours, &Normalizer::default());
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn compares_headers_except_framing() {
        let golden = http(
            200,
            &[("x-consul-index", "5"), ("x-cache", "HIT"), ("transfer-encoding", "chunked")],
            "",
        );
        assert_eq!(
            found(
                &golden,
                &http(200, &[("x-consul-index", "7"), ("x-cache", "HIT"), ("vary", "a")], "")
            ),
            [""; 0]
        );
        let ours = http(404, &[("x-consul-index", "0"), ("x-new", "1")], "");
        let expected = [
            "status: 200 became 404",
            "header x-cache: HIT is missing",
            "header x-consul-index: 5 became 0",
            "header x-new: 1 is new",
        ];
        assert_eq!(found(&golden, &ours), expected);
    }

    #[test]
    fn compares_text_by_line_ignoring_column_widths() {
        let command = |stdout: &str, stderr: &str| Response::Command {
            exit: 0,
            stdout: stdout.into(),
            stderr: stderr.into(),
        };
        let golden = command("Name    State \nx       up\n", "");
        assert_eq!(found(&golden, &command("Name  State\nx  up\n", "")), [""; 0]);
        let expected =
            ["stdout line 2: \"x up\" became \"x down\"", "stderr line 1: \"oh\" is new"];
        assert_eq!(found(&golden, &command("Name State\nx down\n", "oh\n")), expected);
        assert_eq!(
            found(&golden, &command("Name State\nx up", "")),
            ["stdout line 3: \"\" is missing"]
        );
        let more = command("Name State\nw up\nx up\n", "");
        assert_eq!(found(&golden, &more), ["stdout line 2: \"w up\" is new"]);
        assert_eq!(found(&golden, &command(" Name State\nx up\n", "")).len(), 1);
    }

    #[test]
    fn reports_body_that_is_not_json() {
        let ours = http(200, &[], "oops");
        assert_eq!(found(&http(200, &[], "[]"), &ours), ["body: JSON became \"oops\""]);
    }
}
