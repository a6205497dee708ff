//! Reconstructs mock agent responses for replaying a recorded command.

use serde_json::{Value, json};

use super::transcript::{Command, Recording, Request, Step};
use crate::server::MockResponse;

/// Returns the responses that the command at step `position` may request.
pub(super) fn mock_responses(
    recording: &Recording,
    position: usize,
    command: &Command,
) -> Vec<MockResponse> {
    let mut mock_responses = responses_to_writes(command);
    let context = ReplayContext { recording, position, command };
    let line = command.line();
    match line.split(' ').take(2).collect::<Vec<_>>().as_slice() {
        ["members", ..] => mock_responses.push(context.recorded_response("/v1/agent/members")),
        ["info"] => mock_responses.push(MockResponse::get("/v1/agent/self", agent_stats(command))),
        ["catalog", "nodes"] => {
            mock_responses.push(match command.flag_value("service") {
                Some(service) => {
                    context.recorded_response(&format!("/v1/catalog/service/{service}"))
                }
                None => context.recorded_response("/v1/catalog/nodes"),
            });
        }
        ["catalog", resource] => {
            mock_responses.push(context.recorded_response(&format!("/v1/catalog/{resource}")))
        }
        ["kv", "get"] => mock_responses.push(context.recorded_response("/v1/kv/absent")),
        ["peering", "list"] => mock_responses.push(context.peering_list_response()),
        ["peering", "read" | "delete" | "exported-services"] => {
            mock_responses.extend(context.peering_response())
        }
        ["config", "list"] if command.chapter.starts_with("01") => {
            mock_responses.push(MockResponse::get("/v1/config/exported-services", json!([])));
        }
        ["config", "list"] => {
            mock_responses.push(context.recorded_response("/v1/config/exported-services"))
        }
        ["config", "read"] => mock_responses.push(context.exported_services_response(33)),
        ["services", "export"] => mock_responses.push(context.exported_services_response(35)),
        ["services", "exported-services"] => {
            mock_responses.push(context.recorded_response("/v1/exported-services"))
        }
        ["intention", "list"] if command.chapter.starts_with("01") => {
            mock_responses.push(MockResponse::get("/v1/connect/intentions", json!([])));
        }
        ["intention", "list"] => {
            mock_responses.push(context.recorded_response("/v1/connect/intentions"))
        }
        ["intention", "check"] => {
            mock_responses.push(context.recorded_response("/v1/connect/intentions/check"))
        }
        ["connect", "ca"] => {
            mock_responses.push(context.recorded_response("/v1/connect/ca/configuration"))
        }
        ["operator", "raft"] => mock_responses.push(context.raft_config_response(17)),
        _ => {}
    }
    mock_responses
}

/// Returns the mock responses to write requests. Error responses are derived from the recorded
/// command's stderr.
fn responses_to_writes(command: &Command) -> Vec<MockResponse> {
    let expected = command.expected();
    let rejection = expected.stderr.split_once("Unexpected response code: ").map(|(_, text)| {
        let (code, body) = text.trim_end().split_once(" (").unwrap();
        (code.parse().unwrap(), body.strip_suffix(')').unwrap())
    });
    let token = json!({ "PeeringToken": expected.stdout.trim() });
    let name = command.flag_value("name").unwrap_or_default();
    let kind = command.flag_value("kind").unwrap_or_default();
    vec![
        match rejection {
            Some((code, body)) => MockResponse::new("PUT", "/v1/config", code, body),
            None => MockResponse::put("/v1/config", true),
        },
        MockResponse::post("/v1/peering/token", token),
        MockResponse::post("/v1/peering/establish", json!({})),
        MockResponse::new("DELETE", &format!("/v1/peering/{name}"), 200, ""),
        MockResponse::delete(&format!("/v1/config/{kind}/{name}"), json!({})),
    ]
}

/// Rebuilds the agent's `Stats` from the recorded output of `consul info`.
fn agent_stats(command: &Command) -> Value {
    let mut stats = json!({});
    let mut section = String::new();
    for line in command.expected().stdout.lines() {
        match line.strip_prefix('\t') {
            Some(pair) => {
                let (name, value) = pair.split_once(" = ").unwrap();
                stats[&section][name] = json!(value);
            }
            None => line.trim_end_matches(':').clone_into(&mut section),
        }
    }
    json!({ "Stats": stats })
}

/// Context for replaying one recorded command.
struct ReplayContext<'a> {
    recording: &'a Recording,
    position: usize,
    command: &'a Command,
}

impl ReplayContext<'_> {
    /// Returns the recorded requests to the command's agent, sorted by the number of steps from the
    /// command, with those in the same chapter first. Later requests are included only if they are
    /// in the same chapter and the command is not a deletion.
    fn requests_by_distance(&self) -> Vec<&Request> {
        let mut requests: Vec<(usize, &Request)> = Vec::new();
        for (step_index, step) in self.recording.steps.iter().enumerate() {
            let Step::Request(request) = step else { continue };
            let is_deletion = self.command.words.iter().any(|word| word == "delete");
            let same_chapter = request.chapter == self.command.chapter;
            let is_usable = step_index < self.position || (same_chapter && !is_deletion);
            if is_usable && request.agent == self.command.agent {
                let distance =
                    step_index.abs_diff(self.position) + if same_chapter { 0 } else { 1000 };
                requests.push((distance, request));
            }
        }
        requests.sort_by_key(|(distance, _)| *distance);
        requests.into_iter().map(|(_, request)| request).collect()
    }

    fn closest_recorded_request(&self, path: &str) -> &Request {
        let found = self
            .requests_by_distance()
            .into_iter()
            .find(|r| r.path.split('?').next() == Some(path));
        found.unwrap_or_else(|| panic!("{path} is not in the recording"))
    }

    fn recorded_response(&self, path: &str) -> MockResponse {
        let request = self.closest_recorded_request(path);
        MockResponse::new("GET", path, request.status, &request.body)
    }

    /// Returns the named peering, or `None` if it did not exist. Uses the recorded response that is
    /// fewest steps from the command, preferring the same chapter.
    fn recorded_peering(&self, name: &str) -> Option<Value> {
        for request in self.requests_by_distance() {
            if request.path == format!("/v1/peering/{name}") {
                return (request.status == 200).then(|| request.json());
            }
            if request.path == "/v1/peerings" {
                let rows = request.json();
                let row = rows.as_array()?.iter().find(|row| row["Name"] == name);
                if row.is_some() {
                    return row.cloned();
                }
            }
        }
        None
    }

    fn peering_response(&self) -> Option<MockResponse> {
        let name = self.command.flag_value("name")?;
        let path = format!("/v1/peering/{name}");
        Some(match self.recorded_peering(name) {
            Some(row) => MockResponse::get(&path, row),
            None => {
                MockResponse::new("GET", &path, 404, &format!("Peering not found for \"{name}\""))
            }
        })
    }

    /// Builds a list response from the peerings that the recorded command printed. The order is
    /// reversed so that the CLI must sort them.
    fn peering_list_response(&self) -> MockResponse {
        let printed = self.command.expected().stdout;
        let names: Vec<String> = match serde_json::from_str::<Vec<Value>>(&printed) {
            Ok(rows) => rows.iter().map(|row| row["Name"].as_str().unwrap().to_owned()).collect(),
            Err(_) if printed.starts_with("There are no") => Vec::new(),
            Err(_) => {
                let first_column = |line: &str| line.split(' ').next().unwrap().to_owned();
                printed.lines().skip(1).map(first_column).collect()
            }
        };
        let rows: Vec<Value> =
            names.iter().rev().map(|name| self.recorded_peering(name).unwrap()).collect();
        MockResponse::get("/v1/peerings", rows)
    }

    /// Returns a mock response that contains the `exported-services` entry with the given modify
    /// index.
    fn exported_services_response(&self, index: u64) -> MockResponse {
        let path = "/v1/config/exported-services/default";
        let requests = self.requests_by_distance();
        let with_one_service = requests
            .into_iter()
            .filter(|request| request.path == path)
            .map(Request::json)
            .find(|entry| entry["Services"].as_array().is_some_and(|list| list.len() == 1));
        let mut entry = with_one_service.unwrap();
        entry["ModifyIndex"] = json!(index);
        MockResponse::get(path, entry)
    }

    fn raft_config_response(&self, index: u64) -> MockResponse {
        let path = "/v1/operator/raft/configuration";
        let mut configuration = self.closest_recorded_request(path).json();
        configuration["Servers"][0]["LastIndex"] = json!(index);
        MockResponse::get(path, configuration)
    }
}
