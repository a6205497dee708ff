//! Checks the files in `packaging/` and the documented configurations against a real agent.

use std::collections::BTreeSet;
use std::process::Command;

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::cluster::Datacenter;
use product_tests::peers::{Cluster, connect_with_retry};
use product_tests::poll;
use product_tests::project;
use product_tests::scratch::Scratch;
use regex::Regex;

use crate::consul_binary;

/// Files that contain complete agent configurations.
const CONFIG_SOURCES: [&str; 3] =
    ["docs/operations/deployment.md", "docs/peering/create.md", "packaging/linux/consul.hcl"];

/// Returns the agent configurations in the file `name`. An `.hcl` file is one configuration. In a
/// Markdown file, each HCL block that mentions `data_dir` is a configuration.
fn read_configurations(name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(project::path(name)).unwrap();
    if name.ends_with(".hcl") {
        return vec![text];
    }
    let blocks = text.split("```hcl\n").skip(1).filter_map(|rest| rest.split("\n```").next());
    blocks.filter(|block| block.contains("data_dir")).map(str::to_owned).collect()
}

#[test]
fn starter_configurations_are_valid_and_effective() {
    let scratch = Scratch::new("pages").unwrap();
    for name in CONFIG_SOURCES {
        let found = read_configurations(name);
        assert!(!found.is_empty(), "{name} has no configuration");
        for text in found {
            let text = text.replace("GOSSIP_KEY", "MDEyMzQ1Njc4OWFiY2RlZg==");
            let file = scratch.write("page.hcl", &text).unwrap();
            let output = Command::new(consul_binary()).arg("validate").arg(file).output().unwrap();
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{name}: {stderr}\n{text}");
            assert!(!stderr.contains("no effect"), "{name}: {stderr}\n{text}");
            // Only the packaged configuration selects no role.
            let has_no_role = stderr.contains("a client agent without servers");
            assert_eq!(has_no_role, name.ends_with(".hcl"), "{name}: {stderr}");
        }
    }
}

#[test]
fn documented_configurations_enable_the_ui() {
    for text in read_configurations("docs/peering/create.md") {
        assert!(text.contains("ui_config {\n  enabled = true\n}"), "{text}");
    }
}

#[test]
fn deployment_guide_keeps_the_ui_and_prepares_client_agents_for_proxies() {
    let configurations = read_configurations("docs/operations/deployment.md");
    let [server, client] = &configurations[..] else { panic!("{configurations:?}") };
    assert!(server.contains("ui_config { enabled = true }"));
    for setting in ["ui_config { enabled = true }", "grpc = 8502", "\nleave_on_terminate = false"] {
        assert!(client.contains(setting), "{setting}");
    }
}

#[test]
fn first_pages_write_one_file_so_that_none_overrides_a_later_page() {
    let file = Regex::new(r"/etc/consul\.d/(\w+\.hcl)").unwrap();
    for page in ["start/install.md", "peering/create.md", "operations/deployment.md"] {
        let text = std::fs::read_to_string(project::path(format!("docs/{page}"))).unwrap();
        let names: BTreeSet<_> = file.captures_iter(&text).map(|it| it[1].to_owned()).collect();
        assert_eq!(Vec::from_iter(names), ["consul.hcl"], "{page}");
    }
}

#[test]
fn unit_fails_the_reload_of_an_invalid_configuration() {
    let scratch = Scratch::new("reload").unwrap();
    let unit = std::fs::read_to_string(project::path("packaging/linux/consul.service")).unwrap();
    let first = unit.lines().find_map(|line| line.strip_prefix("ExecReload=")).unwrap();
    let arguments = first.strip_prefix("/usr/bin/consul ").unwrap().replace("/etc/consul.d", ".");
    for (text, is_valid) in [("data_dir = \"data\"", true), ("data_dir = {", false)] {
        scratch.write("consul.hcl", text).unwrap();
        let mut reload = agent::consul_command(&consul_binary());
        let output = reload.args(arguments.split(' ')).current_dir(scratch.dir()).output().unwrap();
        assert_eq!(output.status.success(), is_valid, "{output:?}");
    }
}

/// Runs the package's `postinst` with `files` in place, and returns its root and its messages.
fn run_postinst(files: &[&str]) -> (Scratch, String) {
    // The script runs on paths in the scratch directory, and changes no user or package.
    const STUBS: &str = r#"
alias getent=: chown=: dpkg-divert=: systemctl=:
install() { if [ "$1" = -d ]; then mkdir -p "$2"; else cp "$7" "$8"; fi; }
"#;
    let scratch = Scratch::new("postinst").unwrap();
    for directory in ["etc/consul.d", "opt/consul/raft", "usr/share"] {
        std::fs::create_dir_all(scratch.path(directory)).unwrap();
    }
    for file in files {
        scratch.write(file, "").unwrap();
    }
    let samples = project::path("packaging/linux");
    std::os::unix::fs::symlink(&samples, scratch.path("usr/share/proconsul")).unwrap();
    let script = std::fs::read_to_string(project::path("packaging/debian/postinst")).unwrap();
    let script = Regex::new("/(etc|opt|run|usr|var)/").unwrap().replace_all(&script, "$1/");
    let file = scratch.write("postinst", &format!("{STUBS}{script}")).unwrap();
    let mut shell = Command::new("sh");
    let output = shell.arg(file).arg("configure").current_dir(scratch.dir()).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{stderr}");
    (scratch, stderr)
}

#[test]
fn sandbox_spares_only_an_agent_that_was_configured_by_hand() {
    for (files, is_spared) in [
        (&[][..], false),
        (&["etc/consul.d/own.json"][..], true),
        (&["etc/consul.d/own.json", "etc/consul.d/cluster.hcl"][..], false),
    ] {
        let (scratch, stderr) = run_postinst(files);
        let mask = scratch.path("etc/systemd/system/consul.service.d/hardening.conf");
        assert_eq!(mask.is_symlink(), is_spared, "{files:?}");
        assert_eq!(stderr.contains("without the sandbox"), is_spared, "{stderr}");
    }
}

#[test]
fn reinstallation_over_server_data_reports_the_lost_configuration() {
    let (scratch, stderr) = run_postinst(&["opt/consul/raft/raft.db"]);
    assert!(stderr.contains("configuration was lost"), "{stderr}");
    let samples = project::path("packaging/linux");
    let installed = std::fs::read_to_string(scratch.path("etc/consul.d/consul.hcl")).unwrap();
    assert_eq!(installed, std::fs::read_to_string(samples.join("consul.hcl")).unwrap());
}

#[test]
fn container_entrypoint_honors_consul_image_variables() {
    let scratch = Scratch::new("container").unwrap();
    let (data, config) = (scratch.path("data"), scratch.path("config"));
    for dir in [&data, &config] {
        std::fs::create_dir(dir).unwrap();
    }
    let mut path = vec![consul_binary().parent().unwrap().to_path_buf()];
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap()));
    let path = std::env::join_paths(path).unwrap();
    let entrypoint = |arguments: &[&str]| {
        let mut command =
            agent::consul_command(&project::path("packaging/container/entrypoint.sh"));
        command.args(arguments).env("PATH", &path).env("CONSUL_DISABLE_PERM_MGMT", "1");
        command.env("CONSUL_DATA_DIR", &data).env("CONSUL_CONFIG_DIR", &config);
        command
    };

    let spec = AgentSpec::new(&consul_binary(), "image", "dc1");
    scratch.write("config/agent.hcl", &spec.render_config(&scratch.path("elsewhere"))).unwrap();
    let mut command = entrypoint(&["agent"]);
    command.env("CONSUL_BIND", "-bind=127.0.0.2").env("CONSUL_BIND_INTERFACE", "absent");
    command.env("CONSUL_CLIENT", "-client 127.0.0.1 -node-meta via:variable");
    command.env("CONSUL_LOCAL_CONFIG", r#"{"datacenter": "local"}"#);
    let process = scratch.spawn("image", command).unwrap();
    let mut agent = Agent::attach(&scratch, spec, process);
    agent.wait_for_leader().unwrap();
    let agent_self = agent.request_json("GET", "/v1/agent/self", "").unwrap();
    assert_eq!(agent_self["Config"]["Datacenter"], "local");
    assert_eq!(agent_self["Member"]["Addr"], "127.0.0.2");
    assert_eq!(agent_self["Meta"]["via"], "variable");
    assert!(data.join("raft").is_dir() && !scratch.path("elsewhere").exists());

    // The entrypoint also runs other subcommands, bare flags and other programs.
    for (arguments, expected) in
        [(&["version"][..], "Consul v"), (&["-version"], "Consul v"), (&["echo", "x"], "x\n")]
    {
        let output = entrypoint(arguments).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.starts_with(expected), "{arguments:?}: {printed}");
    }
}

/// Returns the metric names in a dashboard's queries.
fn metric_names(dashboard: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let tokens = dashboard.split(|c| !is_name(c));
    tokens.filter(|token| token.starts_with("consul_")).map(str::to_owned).collect()
}

const USAGE_PREFIX: &str = "consul_peering_usage_";

#[test]
fn dashboard_uses_only_exported_metrics() {
    let dashboard =
        std::fs::read_to_string(project::path("packaging/grafana/peering.json")).unwrap();
    serde_json::from_str::<serde_json::Value>(&dashboard).unwrap();
    let mut metrics = metric_names(&dashboard);
    // These need calls through a proxy, so the next test checks their definitions.
    metrics.retain(|name| !name.starts_with(USAGE_PREFIX));
    assert!(metrics.len() > 3, "{metrics:?}");

    let scratch = Scratch::new("dashboard").unwrap();
    let east = Cluster::start(&scratch, &consul_binary(), "east", "west");
    let mut spec = AgentSpec::new(&consul_binary(), "west", "dc-west");
    spec.extra_hcl =
        r#"telemetry { prometheus_retention_time = "1h" disable_hostname = true }"#.to_owned();
    let west = Cluster { agent: Agent::start(&scratch, spec).unwrap(), peer: "east" };
    connect_with_retry(&east, &west);
    let result = poll::until(poll::WAIT_TIMEOUT, || {
        let response = west.agent.request("GET", "/v1/agent/metrics?format=prometheus", "")?;
        let is_exported = |name: &&String| {
            ['{', ' '].iter().any(|next| response.body.contains(&format!("\n{name}{next}")))
        };
        match metrics.iter().find(|name| !is_exported(name)) {
            Some(name) => {
                Err(format!("{name} is missing from the exported metrics:\n{}", response.body))
            }
            None => Ok(()),
        }
    });
    result.unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn usage_panels_sum_increases_by_labels_that_the_metrics_have() {
    let read = |name: &str| std::fs::read_to_string(project::path(name)).unwrap();
    let reference = read("docs/reference/metrics.md");
    let dashboard: serde_json::Value =
        serde_json::from_str(&read("packaging/grafana/peering.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    // A total starts again with its agent, so a sum must be outside of `rate` or `increase`. The
    // variable `$instance` lists only servers, but any agent may report usage.
    let form = Regex::new(&format!(
        r#"sum by \(([^)]+)\) \((\w+)\({USAGE_PREFIX}(\w+)\{{peer_name=~"\$peer"\}}\[\$(\w+)\]"#
    ))
    .unwrap();
    let mut totals = BTreeSet::new();
    for query in targets.filter_map(|it| it["expr"].as_str()).filter(|it| it.contains(USAGE_PREFIX))
    {
        let found = form.captures(query).unwrap_or_else(|| panic!("{query}"));
        let start = format!("| `peering.usage.{}` |", &found[3]);
        let row = reference.lines().find(|line| line.starts_with(&start));
        let row = row.unwrap_or_else(|| panic!("no metric for {query}"));
        for label in found[1].split(", ").filter(|label| *label != "job") {
            assert!(row.contains(&format!("`{label}`")), "no label {label} for {query}");
        }
        match (&found[2], &found[4]) {
            ("increase", "__range") => _ = totals.insert(found[3].to_owned()),
            ("rate", "__rate_interval") => {}
            _ => panic!("{query}"),
        }
    }
    assert_eq!(Vec::from_iter(totals), ["calls", "received_bytes", "sent_bytes"]);
}

#[test]
fn cluster_dashboard_and_alerts_use_only_metrics_that_a_leader_exports() {
    let read =
        |name: &str| std::fs::read_to_string(project::path(format!("packaging/{name}"))).unwrap();
    let dashboard = read("grafana/cluster.json");
    serde_json::from_str::<serde_json::Value>(&dashboard).unwrap();
    // The test above covers the metrics of the peering dashboard.
    let mut metrics = &metric_names(&(dashboard + &read("prometheus/alerts.yml")))
        - &metric_names(&read("grafana/peering.json"));
    // The other gauges of a peering need terms or a tunnel, so only their definition is checked.
    let reference = std::fs::read_to_string(project::path("docs/reference/metrics.md")).unwrap();
    metrics.retain(|name| {
        let gauge = name.strip_prefix("consul_peering_");
        gauge.is_none_or(|it| !reference.contains(&format!("| `peering.{it}` | gauge |")))
    });
    assert!(metrics.len() > 10, "{metrics:?}");

    let scratch = Scratch::new("cluster-dashboard").unwrap();
    let hcl = "telemetry { prometheus_retention_time = \"1h\" disable_hostname = true }\n";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, hcl);
    dc.kill_leader();
    dc.wait("the leader exports every metric", || {
        let body = dc.leader().request("GET", "/v1/agent/metrics?format=prometheus", "")?.body;
        let exported: BTreeSet<&str> =
            body.lines().filter_map(|line| line.split([' ', '{']).next()).collect();
        let missing = metrics.iter().find(|name| !exported.contains(name.as_str()));
        missing.map_or(Ok(()), |name| Err(format!("{name} is missing")))
    });
}

#[test]
fn alerts_select_exactly_the_codes_that_an_agent_exports() {
    let scratch = Scratch::new("alert-codes").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "server", "dc1");
    spec.extra_hcl =
        r#"telemetry { prometheus_retention_time = "1h" disable_hostname = true }"#.to_owned();
    let agent = Agent::start(&scratch, spec).unwrap();
    let scrape = agent.request("GET", "/v1/agent/metrics?format=prometheus", "").unwrap().body;
    let rules = std::fs::read_to_string(project::path("packaging/prometheus/alerts.yml")).unwrap();
    let label = Regex::new(r#"consul_doctor_findings\{code=~?"([^"]+)"\}"#).unwrap();
    let values = |text: &str| -> Vec<String> {
        label.captures_iter(text).map(|found| found[1].to_owned()).collect()
    };
    let (codes, selectors) = (values(&scrape), values(&rules));
    assert!(codes.len() > 10, "{scrape}");
    let selects =
        |selector: &str, code: &str| Regex::new(&format!("^({selector})$")).unwrap().is_match(code);
    for code in &codes {
        assert!(selectors.iter().any(|it| selects(it, code)), "no alert selects {code}");
    }
    for selector in &selectors {
        assert!(codes.iter().any(|it| selects(selector, it)), "{selector} selects no code");
    }
}

#[test]
fn every_alert_has_a_rule_test_and_is_documented() {
    let read = |path: &str| std::fs::read_to_string(project::path(path)).unwrap();
    let rules = read("packaging/prometheus/alerts.yml");
    let tests = read("packaging/prometheus/alerts_test.yml");
    let page = read("docs/operations/monitoring.md");
    let alerts: Vec<_> =
        rules.lines().filter_map(|it| it.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() > 10, "{alerts:?}");
    for alert in alerts {
        assert!(tests.contains(&format!("- alertname: {alert}\n")), "{alert} has no test");
        assert!(page.contains(&format!("`{alert}`")), "{alert} is not documented");
    }
}

#[test]
fn image_has_numeric_user_health_tools_and_licenses() {
    let containerfile = std::fs::read_to_string(project::path("packaging/Containerfile")).unwrap();
    for expected in ["\nUSER 100:1000\n", " curl jq ", "/LICENSE ", "/THIRD-PARTY-LICENSES "] {
        assert!(containerfile.contains(expected), "{expected}");
    }
    assert!(!containerfile.contains("--chmod"), "--chmod requires BuildKit");
}

#[test]
fn version_reports_commit_and_its_date() {
    let output = Command::new(consul_binary()).args(["version", "-format=json"]).output().unwrap();
    let version: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let revision = version["Revision"].as_str().unwrap();
    let mut git = Command::new("git");
    git.args(["log", "-1", "--format=%cd", "--date=format-local:%FT%TZ", revision]);
    let date = git
        .env("TZ", "UTC")
        .current_dir(project::path("crates/shell/consul"))
        .output()
        .unwrap()
        .stdout;
    assert_eq!(version["BuildDate"], String::from_utf8_lossy(&date).trim());
}
