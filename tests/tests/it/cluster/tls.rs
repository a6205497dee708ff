//! TLS between agents: operator certificates, their replacement, and `auto_encrypt`.

use std::fs;
use std::process::Command;

use product_tests::agent::{self, Agent, Role};
use product_tests::cluster::{Datacenter, FAST_TIMERS};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

const MANAGEMENT_TOKEN: &str = "0b1c2d3e-0000-4000-8000-000000000001";
const OBTAINED: &str = "auto_encrypt: obtained a certificate";

/// Creates a CA with one server and one client certificate in the subdirectory `name`.
fn create_certificates(scratch: &Scratch, name: &str) {
    fs::create_dir(scratch.path(name)).unwrap();
    for args in ["ca create", "cert create -server", "cert create -client"] {
        let mut command = agent::consul_command(&consul_binary());
        let output = command.arg("tls").args(args.split(' ')).current_dir(scratch.path(name));
        assert!(output.output().unwrap().status.success(), "{args}");
    }
}

fn tls_hcl(directory: &str, kind: &str) -> String {
    format!(
        r#"tls {{ internal_rpc {{
          ca_file = "{directory}/consul-agent-ca.pem"
          cert_file = "{directory}/dc1-{kind}-consul-0.pem"
          key_file = "{directory}/dc1-{kind}-consul-0-key.pem"
          verify_incoming = true  verify_outgoing = true  verify_server_hostname = true
        }} }}
        "#
    )
}

fn launch(dc: &mut Datacenter, node: &str, role: Role, hcl: &str) {
    dc.define(node, role).extra_hcl = format!("{FAST_TIMERS}{hcl}");
    dc.launch(node);
}

fn wait_for_write(dc: &Datacenter, agent: &Agent) {
    dc.wait("a write succeeds", || agent.request_json("PUT", "/v1/kv/key", &agent.spec.node));
}

#[test]
fn admits_agents_by_certificate_and_reloads_the_files() {
    let scratch = Scratch::new("rpc-tls").unwrap();
    create_certificates(&scratch, "old");
    create_certificates(&scratch, "new");
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, &tls_hcl("old", "server"));
    let leader = dc.leader().spec.node.clone();
    launch(&mut dc, "certified", Role::Client, &tls_hcl("old", "client"));
    launch(&mut dc, "plaintext", Role::Client, "");
    launch(&mut dc, "renewed", Role::Client, &tls_hcl("new", "client"));
    launch(&mut dc, "not-a-server", Role::Server, &tls_hcl("old", "client"));
    wait_for_write(&dc, dc.agent("certified"));
    dc.wait_for_log("plaintext", "the server requires TLS with an agent certificate", 1);
    dc.wait_for_log("renewed", "TLS handshake failed", 1);
    dc.wait("a server rejects the client certificate of another", || {
        let rejects = |server: &Agent| server.process.log().contains("tls cert create -server");
        dc.servers().any(rejects).then_some(()).ok_or_else(|| "none has".to_owned())
    });
    let raft = dc.agent(&leader).request_json("GET", "/v1/operator/raft/configuration?stale", "");
    assert_eq!(raft.unwrap()["Servers"].as_array().unwrap().len(), 3);
    dc.kill("not-a-server");

    for file in fs::read_dir(scratch.path("new")).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), scratch.path("old").join(file.file_name())).unwrap();
    }
    for server in dc.servers() {
        assert!(server.cli(&["reload"]).unwrap().status.success());
    }
    wait_for_write(&dc, dc.agent("renewed"));
}

#[test]
fn auto_encrypt_outlasts_a_lost_quorum_and_the_replacement_of_all_servers() {
    let scratch = Scratch::new("auto-encrypt-outage").unwrap();
    create_certificates(&scratch, "ca");
    let hold = "performance { rpc_hold_timeout = \"1s\" }\n";
    let hcl = tls_hcl("ca", "server") + hold + "auto_encrypt { allow_tls = true }";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 2, &hcl);
    let client = r#"auto_encrypt { tls = true }
        tls { defaults { ca_file = "ca/consul-agent-ca.pem" verify_server_hostname = true } }"#;
    launch(&mut dc, "auto", Role::Client, &format!("{hold}{client}"));
    // A server stores its commit index with a later entry.
    for _ in 0..3 {
        wait_for_write(&dc, dc.agent("auto"));
    }
    let read = |dc: &Datacenter, path: &str| {
        dc.wait(path, || dc.agent("auto").request_json("GET", path, ""));
    };
    // As for a sidecar, the agent now holds the roots, and reads them even without a server.
    read(&dc, "/v1/agent/connect/ca/roots?cached");
    dc.kill("dc1-s1");
    dc.kill("dc1-s2");
    dc.launch("dc1-s1");
    read(&dc, "/v1/kv/key?stale");
    let log = dc.agent("auto").process.log();
    assert!(!log.contains("UnknownCA") && !log.contains("certificate was rejected"), "{log}");

    dc.kill("dc1-s1");
    fs::remove_dir_all(dc.data_dir("dc1-s1").join("raft")).unwrap();
    fs::remove_dir_all(dc.data_dir("dc1-s2").join("raft")).unwrap();
    dc.launch_all();
    dc.wait_for_log("auto", "the certificate was rejected; replacing it", 1);
    wait_for_write(&dc, dc.agent("auto"));
}

#[test]
fn auto_encrypt_requires_node_write_and_follows_a_root_rotation() {
    let scratch = Scratch::new("auto-encrypt").unwrap();
    create_certificates(&scratch, "ca");
    let acl = |tokens: &str| {
        format!("acl {{ enabled = true default_policy = \"deny\" tokens {{ {tokens} }} }}\n")
    };
    let hcl = acl(&format!("initial_management = \"{MANAGEMENT_TOKEN}\""))
        + &tls_hcl("ca", "server")
        + "auto_encrypt { allow_tls = true }";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 3, &hcl);
    dc.set_token(MANAGEMENT_TOKEN);
    let https = ports::free_port();
    let hcl = format!(
        r#"auto_encrypt {{ tls = true dns_san = ["auto.example"] }}
        tls {{ defaults {{ ca_file = "ca/consul-agent-ca.pem" verify_server_hostname = true }} }}
        ports {{ https = {https} }}
        {}"#,
        acl("agent_recovery = \"recovery\"")
    );
    launch(&mut dc, "auto", Role::Client, &hcl);
    dc.wait_for_log("auto", "lacks permission 'node:write' on \"auto\"", 1);
    let in_partition = hcl.replace(&https.to_string(), "-1") + "partition = \"finance\"";
    launch(&mut dc, "finance", Role::Client, &in_partition);
    dc.wait_for_log("finance", "created with -partition finance", 1);
    dc.kill("finance");

    let server = dc.agent("dc1-s1");
    let body = json!({"NodeIdentities": [{"NodeName": "auto", "Datacenter": "dc1"}]}).to_string();
    let token = server.request_json("PUT", "/v1/acl/token", &body).unwrap();
    let secret = token["SecretID"].as_str().unwrap();
    let set_token = ["acl", "set-agent-token", "-token=recovery", "agent", secret];
    let output = dc.agent("auto").cli(&set_token).unwrap();
    assert!(output.status.success(), "{output:?}");
    wait_for_write(&dc, dc.agent("auto"));

    // Succeeds if the HTTPS API presents a certificate of the active root for the extra name.
    let request_over_https = || {
        let roots = server.request_json("GET", "/v1/connect/ca/roots", "")?;
        let active = roots["Roots"].as_array().unwrap().iter().find(|root| root["Active"] == true);
        let file = scratch.write("root.pem", active.unwrap()["RootCert"].as_str().unwrap());
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "--cacert"]).arg(file.unwrap());
        curl.args(["--resolve", &format!("auto.example:{https}:127.0.0.1")]);
        let output = curl.arg(format!("https://auto.example:{https}/v1/status/leader")).output();
        let output = output.unwrap();
        output.status.success().then_some(()).ok_or_else(|| format!("{output:?}"))
    };
    request_over_https().unwrap();
    let rotation = json!({"Provider": "consul", "ForceWithoutCrossSigning": true,
        "Config": {"PrivateKeyType": "ec", "PrivateKeyBits": 384}});
    server.request_json("PUT", "/v1/connect/ca/configuration", &rotation.to_string()).unwrap();
    dc.wait_for_log("auto", OBTAINED, 2);
    dc.wait("HTTPS uses the new root", request_over_https);
    assert!(!dc.agent("auto").process.log().contains(secret));

    // A restarted agent obtains a certificate of the new root, also during an election.
    dc.kill("auto");
    dc.specs.get_mut("auto").unwrap().extra_hcl +=
        &format!("\n{}", acl(&format!("agent = {secret:?}")));
    dc.kill_leader();
    dc.launch_all();
    wait_for_write(&dc, dc.agent("auto"));
}

/// Returns whether a command succeeds, and its output.
fn run(agent: &Agent, args: &[&str]) -> (bool, String) {
    let output = agent.cli(args).unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn certificate_of_another_datacenter_is_reported_but_tolerated() {
    let scratch = Scratch::new("tls-other-datacenter").unwrap();
    create_certificates(&scratch, "ca");
    let directory = scratch.path("ca");
    let hcl = |kind| tls_hcl(directory.to_str().unwrap(), kind) + "domain = \"corp\"";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc2", 1, &hcl("server"));
    let remedy = "consul tls cert create -server -dc dc2 -domain corp";
    launch(&mut dc, "client", Role::Client, &hcl("client"));
    dc.wait_for_log("dc2-s1", remedy, 1);
    dc.wait_for_log("client", remedy, 1);
    let server = dc.agent("dc2-s1");
    let file = scratch.path("dc2-s1.hcl");
    let validate = ["validate", "-quiet", file.to_str().unwrap()];
    for (args, exit_code) in [(&validate[..], 0), (&["doctor"], 1)] {
        let text = server.cli_exits(args, exit_code).unwrap();
        assert!(text.contains("not valid for server.dc2.corp") && text.contains(remedy), "{text}");
    }
    assert!(run(server, &["reload"]).0, "the certificate has not changed");

    let key = directory.join("dc1-server-consul-0-key.pem");
    fs::copy(directory.join("dc1-client-consul-0-key.pem"), &key).unwrap();
    let (succeeds, text) = run(server, &validate);
    assert!(!succeeds && text.contains("does not match"), "{text}");
    fs::remove_file(key).unwrap();
    let (succeeds, text) = run(server, &["validate", validate[2]]);
    assert!(succeeds && text.contains("were not checked"), "{text}");
}

#[test]
fn reload_keeps_the_certificate_unless_agents_accept_the_new_one() {
    let scratch = Scratch::new("tls-reload").unwrap();
    for name in ["old", "new", "used"] {
        create_certificates(&scratch, name);
    }
    let install = |source: &str| {
        for end in ["consul-0.pem", "consul-0-key.pem"] {
            let target = scratch.path(&format!("used/dc1-server-{end}"));
            fs::copy(scratch.path(&format!("{source}-{end}")), target).unwrap();
        }
    };
    let trust = |names: &[&str]| {
        let read = |it| fs::read(scratch.path(&format!("{it}/consul-agent-ca.pem"))).unwrap();
        let bundle: Vec<u8> = names.iter().flat_map(read).collect();
        fs::write(scratch.path("used/consul-agent-ca.pem"), bundle).unwrap();
    };
    install("old/dc1-server");
    trust(&["old"]);
    // The HTTPS certificate has neither the server's name nor an issuer in its `ca_file`.
    let hcl = format!(
        r#"{} auto_reload_config = true  ports {{ https = {} }}
        tls {{ https {{ ca_file = "old/consul-agent-ca.pem"
          cert_file = "new/dc1-client-consul-0.pem"
          key_file = "new/dc1-client-consul-0-key.pem" }} }}"#,
        tls_hcl("used", "server"),
        ports::free_port()
    );
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 1, &hcl);
    for (source, cause) in
        [("new/dc1-server", "not signed by a CA"), ("old/dc1-client", "not valid for server.dc1")]
    {
        install(source);
        dc.wait_for_log("dc1-s1", cause, 1);
        let (succeeds, text) = run(dc.agent("dc1-s1"), &["reload"]);
        assert!(!succeeds && text.contains(cause), "{text}");
    }
    launch(&mut dc, "old", Role::Client, &tls_hcl("old", "client"));
    wait_for_write(&dc, dc.agent("old"));

    let both = &["old", "new"][..];
    for (authorities, issuer) in [(both, "old"), (both, "new"), (&["new"], "new")] {
        trust(authorities);
        install(&format!("{issuer}/dc1-server"));
        let (succeeds, text) = run(dc.agent("dc1-s1"), &["reload"]);
        assert!(succeeds, "{text}");
    }
    launch(&mut dc, "new", Role::Client, &tls_hcl("new", "client"));
    wait_for_write(&dc, dc.agent("new"));
    assert!(!dc.agent("dc1-s1").process.log().contains("tls.https.cert_file"));
    dc.wait("no certificate has a finding", || {
        let text = dc.agent("dc1-s1").cli_exits(&["doctor"], 0)?;
        (!text.contains("the certificate of")).then_some(()).ok_or(text)
    });
}
