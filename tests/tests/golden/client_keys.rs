//! Restricts the comparison of `/v1/agent/self` and `consul info` to the fields that clients read.
//! The remaining fields describe implementation internals and are ignored.

use serde_json::{Map, Value};

use crate::step::Request;

/// Sections of `/v1/agent/self` that are compared in full.
const COMPARED_SECTIONS: [&str; 5] = ["Config", "Coord", "Member", "Meta", "xDS"];
const DEBUG_CONFIG_KEYS: [&str; 2] = ["SerfAdvertiseAddrLAN", "GRPCPort"];

/// Sections of the `consul info` statistics that are compared with the recording.
const STATS_SECTIONS: [&str; 2] = ["agent", "consul"];

/// Removes the fields that are not compared from the recorded and actual responses to
/// `/v1/agent/self`. Does nothing for other requests.
pub(crate) fn retain_compared_fields(request: &Request, golden: &mut Value, actual: &mut Value) {
    if matches!(request, Request::Http { path, .. } if path == "/v1/agent/self") {
        for value in [golden, actual] {
            let Value::Object(fields) = value else { continue };
            fields.retain(|key, _| {
                COMPARED_SECTIONS.contains(&key.as_str())
                    || ["DebugConfig", "Stats"].contains(&key.as_str())
            });
            retain_keys(fields.get_mut("DebugConfig"), &DEBUG_CONFIG_KEYS);
            retain_keys(fields.get_mut("Stats"), &STATS_SECTIONS);
        }
    }
}

fn retain_keys(section: Option<&mut Value>, keys: &[&str]) {
    if let Some(Value::Object(fields)) = section {
        fields.retain(|key, _| keys.contains(&key.as_str()));
    }
}

/// Returns `true` if the request is `consul info`.
pub(crate) fn is_info(request: &Request) -> bool {
    matches!(request, Request::Command(argv) if argv == &["info"])
}

/// Parses the compared sections of `consul info` output: `name:` followed by `\tkey = value` lines.
pub(crate) fn parse_info(text: &str) -> Value {
    let mut sections = Map::new();
    let mut name = "";
    for line in text.lines() {
        if let Some(heading) = line.strip_suffix(':').filter(|_| !line.starts_with('\t')) {
            name = heading;
        } else if let Some((key, value)) =
            line.strip_prefix('\t').and_then(|row| row.split_once(" = "))
            && STATS_SECTIONS.contains(&name)
        {
            let section = sections.entry(name).or_insert_with(|| Value::Object(Map::new()));
            section[key] = Value::from(value);
        }
    }
    Value::Object(sections)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn keeps_only_fields_that_clients_read() {
        let path = "/v1/agent/self".to_owned();
        let request = Request::Http { method: "GET".into(), path, body: String::new() };
        let mut golden = json!({"Config": {"a": 1}, "DebugConfig": {"GRPCPort": 1, "x": 2}, "Stats": {"raft": {}, "agent": {}}});
        let mut actual = json!({"Config": {}, "Internals": 1});
        retain_compared_fields(&request, &mut golden, &mut actual);
        assert_eq!(
            golden,
            json!({"Config": {"a": 1}, "DebugConfig": {"GRPCPort": 1}, "Stats": {"agent": {}}})
        );
        assert_eq!(actual, json!({"Config": {}}));
    }

    #[test]
    fn parses_info_output() {
        let text =
            "agent:\n\tchecks = 0\nconsul:\n\tleader_addr = 127.0.0.1:1\nraft:\n\tterm = 2\n";
        let expected = json!({"agent": {"checks": "0"}, "consul": {"leader_addr": "127.0.0.1:1"}});
        assert_eq!(parse_info(text), expected);
    }
}
