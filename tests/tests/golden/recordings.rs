//! Cross-checks the two recordings. They come from the same build and scenario, so after
//! translating names they may differ only in sort order and random values.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::compare::compare;
use crate::data;
use crate::mask::Normalizer;
use crate::names::NameSet;
use crate::step::{Cluster, Request, Response, Step};

/// Steps that legitimately differ between the recordings. The first prints sorted tags within one
/// table cell, and the second queries the tag `v1`, which is `blue` in set B.
const DIFFERENT: [&str; 2] = [
    "02 alpha $ consul catalog services -tags",
    "05 beta $ dig v1.backend-service.service.cluster-01.peer.consul SRV",
];

/// Translates a set B response to set A and re-sorts everything that was ordered by name.
fn translate_to_set_a(answer: &Response) -> Response {
    let translate = |text: &str| NameSet::B.translate_back(text);
    match answer {
        Response::Http { status, headers, body } => Response::Http {
            status: *status,
            headers: headers.clone(),
            body: sorted(&translate(body)),
        },
        Response::Command { exit, stdout, stderr } => Response::Command {
            exit: *exit,
            stdout: sorted(&translate(stdout)),
            stderr: sorted(&translate(stderr)),
        },
        Response::Dig(reply) => {
            let mut reply = reply.clone();
            for section in [
                &mut reply.question,
                &mut reply.answer,
                &mut reply.authority,
                &mut reply.additional,
            ] {
                section.iter_mut().for_each(|record| *record = translate(record));
            }
            Response::Dig(reply)
        }
    }
}

fn sorted_response(answer: &Response) -> Response {
    match answer {
        Response::Http { status, headers, body } => {
            Response::Http { status: *status, headers: headers.clone(), body: sorted(body) }
        }
        Response::Command { exit, stdout, stderr } => {
            Response::Command { exit: *exit, stdout: sorted(stdout), stderr: sorted(stderr) }
        }
        Response::Dig(_) => answer.clone(),
    }
}

/// Sorts every array if `text` is JSON, and its lines otherwise.
fn sorted(text: &str) -> String {
    if let Ok(mut value) = serde_json::from_str::<Value>(text) {
        sort(&mut value);
        return value.to_string();
    }
    let mut lines: Vec<String> = text.split('\n').map(|line| line.trim_end().to_owned()).collect();
    lines.sort();
    lines.join("\n")
}

fn sort(value: &mut Value) {
    match value {
        Value::Array(rows) => {
            rows.iter_mut().for_each(sort);
            rows.sort_by_key(name);
        }
        Value::Object(fields) => fields.values_mut().for_each(sort),
        _ => {}
    }
}

/// Returns the sort key of an array element.
fn name(row: &Value) -> String {
    let known =
        ["ID", "CheckID", "Name", "Service", "Node"].iter().find_map(|key| row.get(key)?.as_str());
    let service = row.pointer("/Service/ID").and_then(Value::as_str);
    let uuid = known.is_some_and(|text| text.len() == 36 && !text.starts_with("11111111"));
    let known = if uuid { row.get("Name").and_then(Value::as_str) } else { known };
    service.or(known).map_or_else(|| row.to_string(), str::to_owned)
}

/// Maps set B's ports to set A's, which are 1000 lower.
fn view() -> Normalizer {
    let mut ports = BTreeMap::new();
    for cluster in [Cluster::Alpha, Cluster::Beta] {
        for offset in [300, 301, 302, 500, 502, 503, 600] {
            ports.insert(
                NameSet::B.base_port(cluster) + offset,
                NameSet::A.base_port(cluster) + offset,
            );
        }
    }
    Normalizer { ports, dir: None }
}

fn pairs() -> Vec<(Step, Step)> {
    let (a, b) = (data::steps(NameSet::A).unwrap(), data::steps(NameSet::B).unwrap());
    a.into_iter().zip(b).collect()
}

#[test]
fn both_recordings_have_the_same_steps() {
    let pairs = pairs();
    assert_eq!(pairs.len(), 216);
    for (a, b) in
        pairs.iter().filter(|(a, _)| !a.id.contains("$ dig v1") && !a.id.contains("TOKEN"))
    {
        let describe = |step: &Step| match &step.request {
            Request::Http { method, path, .. } => format!("{method} {path}"),
            Request::Command(argv) => argv.join(" "),
            Request::Dig { name, kind } => format!("{name} {kind}"),
        };
        assert_eq!(describe(a), NameSet::B.translate_back(&describe(b)), "{}", a.id);
    }
}

#[test]
fn recordings_match_after_translation() {
    let mut differing = Vec::new();
    for (a, b) in pairs() {
        let found = compare(
            &a.request,
            &sorted_response(&a.response),
            &translate_to_set_a(&b.response),
            &view(),
        );
        if !found.is_empty() {
            differing.push((a.id, found.iter().map(ToString::to_string).collect::<Vec<_>>()));
        }
    }
    let ids: Vec<&str> = differing.iter().map(|(id, _)| id.as_str()).collect();
    assert_eq!(ids, DIFFERENT, "{differing:#?}");
}

#[test]
fn response_equals_itself_and_differs_when_altered() {
    for (a, b) in pairs() {
        assert_eq!(
            compare(&a.request, &a.response, &a.response, &Normalizer::default()),
            [],
            "{}",
            a.id
        );
        let altered = match &a.response {
            Response::Http { status, headers, body } => {
                Response::Http { status: status + 1, headers: headers.clone(), body: body.clone() }
            }
            Response::Command { exit, stdout, stderr } => Response::Command {
                exit: *exit,
                stdout: format!("{stdout}more\n"),
                stderr: stderr.clone(),
            },
            Response::Dig(reply) => {
                let mut reply = reply.clone();
                reply.status = "SERVFAIL".into();
                Response::Dig(reply)
            }
        };
        let found = compare(&a.request, &a.response, &altered, &Normalizer::default());
        let info = a.id.ends_with("consul info");
        assert_eq!(found.len(), usize::from(!info), "{} {}", a.id, b.id);
    }
}
