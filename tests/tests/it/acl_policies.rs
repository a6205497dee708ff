//! Differential test of generated ACL policies against the Consul binary named by `CONSUL_ORACLE`.
//! Proconsul may be stricter than Consul, but never more permissive.
//!
//! `ACL_POLICY_CASES` and `ACL_POLICY_SEED` select the cases. `ACL_POLICY_RECORD` names a file that
//! receives Consul's decisions, in the format of
//! `crates/pure/model/tests/data/consul-policies.jsonl`.

mod grammar;

use std::path::Path;

use product_tests::{
    agent::{Agent, AgentSpec},
    poll::{self, WAIT_TIMEOUT},
    random::Random,
    scratch::Scratch,
};
use serde_json::{Value, json};

const MANAGEMENT_TOKEN: &str = "aaaaaaaa-0000-0000-0000-00000000000a";
/// Maximum number of permission checks in one authorization request.
const MAX_PROBES_PER_REQUEST: usize = 64;

/// Returns the permission checks to run for each token, formatted as `resource:access name`.
fn permission_probes() -> Vec<String> {
    let mut probes = Vec::new();
    let mut add = |resources: &[&str], accesses: &[&str], names: &[&str]| {
        for resource in resources {
            for access in accesses {
                probes.extend(names.iter().map(|name| format!("{resource}:{access} {name}")));
            }
        }
    };
    let read_write = ["read", "write"];
    add(&["acl", "keyring", "mesh", "operator", "peering"], &read_write, &[""]);
    add(
        &["key"],
        &["read", "list", "write", "write-prefix"],
        &["", "a", "ab", "a/b", "policy", "z"],
    );
    add(&["service", "intention"], &read_write, &["a", "ab", "A", "policy", "*", "z"]);
    add(&["agent", "event", "node", "query", "session"], &read_write, &["a", "ab", "z"]);
    probes
}

/// A pair of servers with the default ACL policies `deny` and `allow`, respectively.
struct AclServers([Agent; 2]);

impl AclServers {
    fn start(scratch: &Scratch, binary: &Path, name: &str) -> Self {
        Self(["deny", "allow"].map(|default| {
            let mut spec = AgentSpec::new(binary, &format!("{name}-{default}"), "dc1");
            spec.extra_hcl = format!(
                "log_level = \"error\"\nacl {{ enabled = true default_policy = \"{default}\" tokens {{ initial_management = \"{MANAGEMENT_TOKEN}\" }} }}"
            );
            let agent = Agent::start(scratch, spec).unwrap();
            let self_token_path = format!("/v1/acl/token/self?token={MANAGEMENT_TOKEN}");
            poll::until(WAIT_TIMEOUT, || agent.request_json("GET", &self_token_path, "")).unwrap();
            agent
        }))
    }

    /// Creates a policy and returns `true` if both servers accept it.
    fn try_create_policy(&self, name: &str, rules: &str) -> bool {
        let path = format!("/v1/acl/policy?token={MANAGEMENT_TOKEN}");
        let body = json!({"Name": name, "Rules": rules}).to_string();
        self.0.iter().all(|agent| agent.request("PUT", &path, &body).unwrap().status == 200)
    }

    /// Runs the permission checks in `probes` with a token that has `policies`. Returns one string
    /// per server with one digit per check: `1` if allowed and `0` if denied.
    fn evaluate_probes(&self, policies: &[String], probes: &[String]) -> [String; 2] {
        let links: Vec<Value> = policies.iter().map(|name| json!({"Name": name})).collect();
        let (path, body) =
            (format!("/v1/acl/token?token={MANAGEMENT_TOKEN}"), json!({"Policies": links}));
        self.0.each_ref().map(|agent| {
            let token = agent.request_json("PUT", &path, &body.to_string()).unwrap();
            let secret = token["SecretID"].as_str().unwrap();
            probes
                .chunks(MAX_PROBES_PER_REQUEST)
                .map(|probes| authorize(agent, secret, probes))
                .collect()
        })
    }
}

fn authorize(agent: &Agent, secret: &str, probes: &[String]) -> String {
    let request = |probe: &String| {
        let (resource, rest) = probe.split_once(':').unwrap();
        let (access, segment) = rest.split_once(' ').unwrap();
        json!({"Resource": resource, "Access": access, "Segment": segment})
    };
    let body: Value = probes.iter().map(request).collect();
    let path = format!("/v1/internal/acl/authorize?token={secret}");
    let decisions = agent.request_json("POST", &path, &body.to_string()).unwrap();
    let digit = |decision: &Value| if decision["Allow"] == true { '1' } else { '0' };
    decisions.as_array().unwrap().iter().map(digit).collect()
}

fn read_env_number(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

#[test]
#[ignore = "release: consul"]
fn generated_policies_grant_no_more_than_in_consul() {
    let oracle = product_tests::binary::oracle();
    let scratch = Scratch::new("acl-policies").unwrap();
    let consul = AclServers::start(&scratch, &oracle, "oracle");
    let proconsul = AclServers::start(&scratch, &crate::consul_binary(), "ours");
    let mut random = Random::seeded(read_env_number("ACL_POLICY_SEED", 1));
    let probes = permission_probes();
    let mut recording = format!("{}\n", json!(probes));
    let mut failures = Vec::new();
    for case in 0..read_env_number("ACL_POLICY_CASES", 500) {
        let (mut names, mut accepted, mut rejected) = (Vec::new(), Vec::new(), Vec::new());
        let mut is_comparable = true;
        for number in 0..=random.below(3) {
            let (name, text) = (format!("p{case}-{number}"), grammar::random_policy(&mut random));
            let is_accepted_by_proconsul = proconsul.try_create_policy(&name, &text);
            if consul.try_create_policy(&name, &text) {
                // Namespace and partition blocks are not comparable because Consul CE ignores them.
                is_comparable &= is_accepted_by_proconsul
                    && !text.contains("namespace")
                    && !text.contains("partition");
                names.push(name);
                accepted.push(text);
            } else {
                let warnings = model::acl::Rules::warnings(&text, &model::Tenancy::default());
                let is_extension = warnings.iter().any(|line| line.contains("rejects this form"));
                let is_unexpected = is_accepted_by_proconsul && !is_extension;
                failures.extend(
                    is_unexpected
                        .then(|| format!("accepted by Proconsul but not by Consul: {text}")),
                );
                rejected.push(text);
            }
        }
        let expected = consul.evaluate_probes(&names, &probes);
        if is_comparable {
            let (actual, expected) =
                (proconsul.evaluate_probes(&names, &probes).concat(), expected.concat());
            let mut digits = actual.chars().zip(expected.chars()).zip(probes.iter().cycle());
            if let Some((_, probe)) = digits.find(|(digits, _)| *digits == ('1', '0')) {
                failures.push(format!(
                    "{probe} is allowed by Proconsul but not by Consul: {accepted:?}"
                ));
            }
        }
        let [deny, allow] = expected;
        let line =
            json!({"accepted": accepted, "rejected": rejected, "deny": deny, "allow": allow});
        recording.push_str(&format!("{line}\n"));
    }
    if let Some(file) = std::env::var_os("ACL_POLICY_RECORD") {
        std::fs::write(file, recording).unwrap();
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn policy_typo_is_reported_by_cli_and_at_startup() {
    let scratch = Scratch::new("acl-warnings").unwrap();
    let mut spec = AgentSpec::new(&crate::consul_binary(), "warned", "dc1");
    spec.extra_hcl = format!(
        "acl {{ enabled = true tokens {{ initial_management = \"{MANAGEMENT_TOKEN}\" }} }}"
    );
    let agent = Agent::start(&scratch, spec).unwrap();
    let self_token_path = format!("/v1/acl/token/self?token={MANAGEMENT_TOKEN}");
    poll::until(WAIT_TIMEOUT, || agent.request_json("GET", &self_token_path, "")).unwrap();
    let warning = "At 1:1: unknown rule \"peerings\" has no effect; did you mean peering?";
    let rules = ["-rules", "peerings = \"deny\""];
    for (verb, extra_args) in [("create", &rules[..]), ("update", &[]), ("read", &[])] {
        let command = ["acl", "policy", verb, "-name", "typo", "-token", MANAGEMENT_TOKEN];
        let output = agent.cli(&[&command[..], extra_args].concat()).unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr), format!("Warning: {warning}\n"));
    }
    let agent = agent.kill_and_relaunch().unwrap();
    let line = format!("ACL check: the policy \"typo\": {warning}");
    agent.process.wait_for_log(&line, 1);
}
