//! Runs every command that has `-partition` in the partition `team`, beside objects of the same
//! names in `default`. No command may change or print those decoys.

use std::path::Path;

use product_tests::agent::{Agent, AgentSpec, consul_command};
use product_tests::scratch::Scratch;
use serde_json::json;

/// Commands whose effect is on the host: a process, its gossip pool or its packet filter.
const EXEMPT: [&str; 3] = ["agent", "join", "connect redirect-traffic"];
/// The routes that return the decoys.
const DECOY_PATHS: &str = "acl/auth-methods acl/binding-rules acl/policies acl/roles acl/tokens \
    agent/services catalog/node/same config/exported-services config/service-defaults \
    config/service-intentions kv/?recurse namespaces peerings operator/peering-terms";
const HOMES: [&str; 4] = ["HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME"];
const ACL: &str = r#"acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = "root", agent = "root" }
}"#;

struct Fixture {
    agent: Agent,
    scratch: Scratch,
}

impl Fixture {
    fn start() -> Self {
        let scratch = Scratch::new("command-tenancy").unwrap();
        let mut spec = AgentSpec::new(&crate::consul_binary(), "server", "dc1");
        spec.extra_hcl = ACL.to_owned();
        let mut agent = Agent::start(&scratch, spec).unwrap();
        agent.token = Some("root".to_owned());
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let method = json!({"JWTValidationPubKeys": [key.public_key_pem()]});
        scratch.write("method.json", &method.to_string()).unwrap();
        scratch.write("entry.hcl", "Kind = \"service-defaults\"\nName = \"same\"").unwrap();
        scratch.write("namespace.hcl", "Name = \"shop\"").unwrap();
        Self { agent, scratch }
    }

    fn seed(&self) {
        let put = |path: &str, body: serde_json::Value| {
            let reply = self.agent.request("PUT", path, &body.to_string()).unwrap();
            assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        };
        put("/v1/partition", json!({"Name": "team"}));
        let connect = json!({"SidecarService": {}});
        let local = json!({"Name": "local", "Port": 1, "Tags": ["decoy"], "Connect": connect});
        put("/v1/agent/service/register", local);
        for (partition, mark) in [("default", "decoy"), ("team", "genuine")] {
            for name in ["same", mark] {
                let node = json!({
                    "Partition": partition, "Node": name, "Address": "127.0.0.1",
                    "Service": {"Service": name, "Tags": [mark]},
                });
                put("/v1/catalog/register", node);
            }
            let script = include_str!("command_decoys/seed.sh");
            let (succeeded, text) =
                self.shell(&format!("export CONSUL_PARTITION={partition} MARK={mark}\n{script}"));
            assert!(succeeded, "{text}");
        }
    }

    /// Returns whether `script` succeeded, and its output. The timeout ends a command that wrongly
    /// finds a decoy, and runs its proxy.
    fn shell(&self, script: &str) -> (bool, String) {
        let script = format!("exec 2>&1\nconsul() {{ timeout 60 \"$0\" \"$@\"; }}\n{script}");
        let output = consul_command(Path::new("sh"))
            .args(["-c", &script])
            .arg(&self.agent.spec.binary)
            .current_dir(self.scratch.dir())
            .envs(HOMES.map(|name| (name, self.scratch.dir())))
            .env("CONSUL_HTTP_ADDR", format!("127.0.0.1:{}", self.agent.spec.http_port))
            .env("CONSUL_HTTP_TOKEN", "root")
            .output()
            .unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Lists the commands under `path` that have `-partition`. The registry generates the help.
    fn commands(&self, path: &str) -> Vec<String> {
        let (_, help) = self.shell(&format!("consul {path} -help"));
        let is_heading = |line: &str| ["Subcommands:", "Available commands are:"].contains(&line);
        let rows = help.lines().skip_while(|line| !is_heading(line)).skip(1);
        let names = rows.filter_map(|line| line.strip_prefix("    ")?.split(' ').next());
        let children = names.filter(|name| !name.is_empty());
        let mut found: Vec<String> =
            children.flat_map(|name| self.commands(format!("{path} {name}").trim())).collect();
        if help.contains("\n  -partition=") && !EXEMPT.contains(&path) {
            found.push(path.to_owned());
        }
        found
    }

    fn decoys(&self) -> Vec<String> {
        let read = |path: &str| self.agent.request("GET", &format!("/v1/{path}"), "").unwrap().body;
        DECOY_PATHS.split(' ').map(|path| format!("{path}: {}", read(path))).collect()
    }
}

fn parse_case(line: &str) -> [&str; 3] {
    let (command, rest) = line.split_once('|').unwrap();
    let (arguments, text) = rest.rsplit_once('|').unwrap();
    [command, arguments, text].map(str::trim)
}

#[test]
fn no_command_changes_or_prints_another_partitions_objects() {
    let fixture = Fixture::start();
    fixture.seed();
    let commands = fixture.commands("");
    let lines = include_str!("command_decoys/cases.table").lines();
    let cases: Vec<[&str; 3]> =
        lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(parse_case).collect();
    let unlisted = commands.iter().filter(|it| cases.iter().all(|case| case[0] != it.as_str()));
    let unlisted = unlisted.map(|command| [command.as_str(), "", ""]);

    let mut before = fixture.decoys();
    assert_eq!(before.iter().find(|text| !text.contains("decoy")), None, "a decoy is missing");
    let mut failures = Vec::new();
    for [command, arguments, expected] in unlisted.chain(cases.iter().copied()) {
        let line = format!("consul {command} -partition=team {arguments}");
        let (succeeded, output) = fixture.shell(&line);
        let mut fail = |problem: &str| failures.push(format!("{line}: {problem}\n{output}"));
        if !commands.iter().any(|it| it == command) {
            fail("the help does not list it with -partition");
        }
        if output.contains("decoy") {
            fail("printed a decoy");
        }
        let has_text = output.contains(expected.trim_start_matches('!'));
        if !(has_text && (succeeded || expected.starts_with('!'))) {
            fail(&format!("expected {expected:?}; a command with arguments needs a row"));
        }
        let after = fixture.decoys();
        for (old, new) in before.iter().zip(&after).filter(|(old, new)| old != new) {
            fail(&format!("changed a decoy\n  from {old}\n  to {new}"));
        }
        before = after;
    }
    assert!(failures.is_empty(), "{} failures:\n\n{}", failures.len(), failures.join("\n"));
}
