//! Sends each request of the HTTP API's permission table with one token for each permission.

use serde_json::{Value, json};

use super::comparison::{Comparison, Side};
use crate::servers::MANAGEMENT_TOKEN;

const TABLE: &str = include_str!("../../../../crates/shell/http/tests/data/rights.txt");
/// The first of the requests that Consul's agents do not know.
const FIRST_EXTENSION: &str = "GET /v1/operator/import-quota";
/// Requests that stream, describe the agent's process, or dial a fixed port.
const SKIPPED: [&str; 4] = ["/agent/monitor", "/agent/metrics", "/agent/host", "/agent/join"];
/// Reads over gRPC, whose denial an agent retries for several seconds. They get fewer tokens.
const RETRIED: [&str; 3] = ["GET /v1/peering", "GET /v1/exported-services", "GET /api/"];
const RETRIED_TOKENS: [&str; 3] = ["management", "read-only", "nobody"];

pub(super) fn run(comparison: &mut Comparison) {
    let created = create_tokens(comparison);
    let unknown = "aaaaaaaa-0000-4000-8000-000000000002";
    let mut tokens = vec![("management", MANAGEMENT_TOKEN), ("nobody", ""), ("unknown", unknown)];
    tokens.extend(created.iter().map(|(name, secret)| (name.as_str(), secret.as_str())));
    let (table, _) = TABLE.split_once(FIRST_EXTENSION).unwrap();
    let lines: Vec<_> = table.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    for row in lines.chunk_by(|_, next| next.starts_with(' ')) {
        if SKIPPED.iter().any(|path| row[0].contains(path)) {
            continue;
        }
        if row[0] == "GET /v1/agent/services" {
            comparison.sides.iter().for_each(wait_for_virtual_ip);
        }
        let setup = row.iter().find_map(|line| line.strip_prefix("    first: "));
        // A row without outcomes creates test data.
        let mut tokens = if row.len() == 1 { &tokens[..1] } else { &tokens[..] }.to_vec();
        if RETRIED.iter().any(|start| row[0].starts_with(start)) {
            tokens.retain(|(name, _)| RETRIED_TOKENS.contains(name));
        }
        comparison.run_line("acl", row[0], &tokens, setup);
    }
}

/// An agent learns a sidecar's virtual IP only in a full sync, which a new default token starts.
fn wait_for_virtual_ip(side: &Side) {
    for token in [MANAGEMENT_TOKEN, ""] {
        side.prepare(&format!("PUT /v1/agent/token/default {}", json!({"Token": token})));
    }
    side.wait_for("/v1/agent/services", "consul-virtual");
}

/// Creates the same tokens on both sides, and returns their names and secrets.
fn create_tokens(comparison: &Comparison) -> Vec<(String, String)> {
    let put = |kind: &str, body: &Value| {
        for side in &comparison.sides {
            side.prepare(&format!("PUT /v1/acl/{kind} {body}"));
        }
    };
    let prefix =
        |kind: &str, level: &str| format!("{kind}_prefix \"\" {{ policy = \"{level}\" }}\n");
    let mut policies =
        vec![("catalog".to_owned(), prefix("node", "read") + &prefix("service", "read"))];
    for level in ["read", "write"] {
        for kind in ["acl", "keyring", "mesh", "operator", "peering"] {
            policies.push((format!("{kind}-{level}"), format!("{kind} = \"{level}\"")));
        }
        for kind in ["agent", "event", "key", "node", "query", "service", "session"] {
            policies.push((format!("{kind}-{level}"), prefix(kind, level)));
        }
        let rules = format!("service_prefix \"\" {{ policy = \"deny\" intentions = \"{level}\" }}");
        policies.push((format!("intentions-{level}"), rules));
    }
    let node = json!({"NodeName": "alpha-node", "Datacenter": "dc1"});
    let mut tokens = vec![
        ("read-only".to_owned(), json!({"Policies": [{"Name": "builtin/global-read-only"}]})),
        ("web-identity".to_owned(), json!({"ServiceIdentities": [{"ServiceName": "web"}]})),
        ("node-identity".to_owned(), json!({"NodeIdentities": [node]})),
    ];
    for (name, rules) in policies {
        put("policy", &json!({"Name": name, "Rules": rules}));
        let links = json!({"Policies": [{"Name": name}]});
        tokens.push((name, links));
    }
    let create = |(number, (name, mut token)): (usize, (String, Value))| {
        let secret = format!("bbbbbbbb-0000-4000-8000-{number:012}");
        token["SecretID"] = json!(secret);
        token["Description"] = json!(name);
        put("token", &token);
        (name, secret)
    };
    tokens.into_iter().enumerate().map(create).collect()
}
