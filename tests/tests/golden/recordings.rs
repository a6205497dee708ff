//! Cross-checks the two recordings. They come from the same build and scenario, so after
//! translating names they may differ only in sort order and random values.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::compare::compare;
use crate::data;
use crate::mask::Normalizer;
use crate::names::NameSet;
use crate::step::{Cluster, Request, Response, Step};

/// Steps that are expected to differ between the two recordings. The first prints sorted tags
/// within one table cell. The second queries the tag `v1`, which is named `blue` in set B.
const EXPECTED_DIFFERING_STEPS: [&str; 2] = [
    "02 alpha $ consul catalog services -tags",
    "05 beta $ dig v1.backend-service.service.cluster-01.peer.consul SRV",
];

/// Translates a set B response to set A and re-sorts everything that was ordered by name.
fn translate_to_set_a(response: &Response) -> Response {
    let translate = |text: &str| NameSet::B.translate_back(text);
    match response {
        Response::Http { status, headers, body } => Response::Http {
            status: *status,
            headers: headers.clone(),
            body: sorted_text(&translate(body)),
        },
        Response::Command { exit, stdout, stderr } => Response::Command {
            exit: *exit,
            stdout: sorted_text(&translate(stdout)),
            stderr: sorted_text(&translate(stderr)),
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

fn sorted_response(response: &Response) -> Response {
    match response {
        Response::Http { status, headers, body } => {
            Response::Http { status: *status, headers: headers.clone(), body: sorted_text(body) }
        }
        Response::Command { exit, stdout, stderr } => Response::Command {
            exit: *exit,
            stdout: sorted_text(stdout),
            stderr: sorted_text(stderr),
        },
        Response::Dig(_) => response.clone(),
    }
}

/// Sorts every array in `text` if it is JSON, or its lines otherwise.
fn sorted_text(text: &str) -> String {
    if let Ok(mut value) = serde_json::from_str::<Value>(text) {
        sort_arrays(&mut value);
        return value.to_string();
    }
    let mut lines: Vec<String> = text.split('\n').map(|line| line.trim_end().to_owned()).collect();
    lines.sort();
    lines.join("\n")
}

fn sort_arrays(value: &mut Value) {
    match value {
        Value::Array(rows) => {
            rows.iter_mut().for_each(sort_arrays);
            rows.sort_by_key(sort_key);
        }
        Value::Object(fields) => fields.values_mut().for_each(sort_arrays),
        _ => {}
    }
}

fn sort_key(row: &Value) -> String {
    let identifier =
        ["ID", "CheckID", "Name", "Service", "Node"].iter().find_map(|key| row.get(key)?.as_str());
    let service = row.pointer("/Service/ID").and_then(Value::as_str);
    let is_uuid = identifier.is_some_and(|text| text.len() == 36 && !text.starts_with("11111111"));
    let identifier = if is_uuid { row.get("Name").and_then(Value::as_str) } else { identifier };
    service.or(identifier).map_or_else(|| row.to_string(), str::to_owned)
}

/// Returns a normalizer that maps the agent ports in recording B to those in recording A, which are
/// 1000 lower.
fn set_b_normalizer() -> Normalizer {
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

fn paired_steps() -> Vec<(Step, Step)> {
    let (a, b) = (data::load_steps(NameSet::A).unwrap(), data::load_steps(NameSet::B).unwrap());
    a.into_iter().zip(b).collect()
}

#[test]
fn both_recordings_have_the_same_steps() {
    let pairs = paired_steps();
    assert_eq!(pairs.len(), 216);
    for (a, b) in
        pairs.iter().filter(|(a, _)| !a.id.contains("$ dig v1") && !a.id.contains("TOKEN"))
    {
        let describe = |step: &Step| match &step.request {
            Request::Http { method, path, .. } => format!("{method} {path}"),
            Request::Command(argv) => argv.join(" "),
            Request::Dig { name: sort_key, kind } => format!("{sort_key} {kind}"),
        };
        assert_eq!(describe(a), NameSet::B.translate_back(&describe(b)), "{}", a.id);
    }
}

#[test]
fn recordings_match_after_translation() {
    let mut differing = Vec::new();
    for (a, b) in paired_steps() {
        let differences = compare(
            &a.request,
            &sorted_response(&a.response),
            &translate_to_set_a(&b.response),
            &set_b_normalizer(),
        );
        if !differences.is_empty() {
            differing.push((a.id, differences.iter().map(ToString::to_string).collect::<Vec<_>>()));
        }
    }
    let ids: Vec<&str> = differing.iter().map(|(id, _)| id.as_str()).collect();
    assert_eq!(ids, EXPECTED_DIFFERING_STEPS, "{differing:#?}");
}

#[test]
fn response_equals_itself_and_differs_when_altered() {
    for (a, b) in paired_steps() {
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
        let differences = compare(&a.request, &a.response, &altered, &Normalizer::default());
        let is_info = a.id.ends_with("consul info");
        assert_eq!(differences.len(), usize::from(!is_info), "{} {}", a.id, b.id);
    }
}
