//! Tests that an agent with invalid configuration exits with a one-line error that includes the
//! position in the file.

use std::fs;

use product_tests::agent::{self, AgentSpec};
use product_tests::scratch::Scratch;

use crate::consul_binary;
use crate::startup_errors::{startup_error, startup_error_for_command, startup_error_for_file};

#[test]
fn rejects_unparsable_files_with_line_and_column() {
    let scratch = Scratch::new("bad-file").unwrap();
    let deep = "[".repeat(100_000);
    for (name, text, expected) in [
        ("unclosed.hcl", "server = true\nports {\n  http = 1\n", "unclosed.hcl: At 4:1: "),
        ("broken.json", "{\n  \"server\": true,\n  \"ports\": oops\n}\n", "broken.json: At 3:12: "),
        ("half.json", "{\n  \"server\": true,\n", "half.json: At 3:1: "),
        ("binary.hcl", "\0\u{1}\u{2}", "binary.hcl: At 1:1: "),
        ("quote.hcl", "server = true\nnode_name = \"x\n", "quote.hcl: At 2:"),
        (
            "deep.hcl",
            &*format!("server = {deep}"),
            "deep.hcl: At 1:110: nested deeper than 100 levels",
        ),
        ("deep.json", &*format!("{{\"server\": {deep}"), "deep.json: At 1:1"),
        ("list.json", "[1]", "list.json: At 1:1: expected an object at the top level"),
    ] {
        let message = startup_error(&scratch, name, text);
        assert!(
            message.starts_with("failed to parse ") && message.contains(expected),
            "{name}: {message}"
        );
    }
    let file = scratch.path("latin.hcl");
    fs::write(&file, b"server = true\nnode_name = \"Gr\xfcn\"\n").unwrap();
    let message = startup_error_for_file(&scratch, &file);
    assert!(message.contains("latin.hcl: At 2:16: invalid UTF-8"), "{message}");
}

#[test]
fn names_unknown_keys_and_invalid_values() {
    let scratch = Scratch::new("bad-key").unwrap();
    let spec = AgentSpec::new(&consul_binary(), "keys", "dc1");
    let valid_config = spec.render_config(&scratch.path("keys-data"));
    let line = valid_config.lines().count() + 1;
    for (text, expected) in [
        (
            "datacentre = \"x\"",
            format!("datacentre (line {line}, column 1; did you mean datacenter?)"),
        ),
        (
            "performance { raft_multiplyer = 1 }",
            format!(
                "performance.raft_multiplyer (line {line}, column 15; did you mean performance.raft_multiplier?)"
            ),
        ),
        (
            "leave_on_terminate = \"maybe\"",
            format!(
                "leave_on_terminate must be true or false, not a string (line {line}, column 1)"
            ),
        ),
        (
            "ports { https = \"many\" }",
            format!("ports.https must be a whole number, not a string (line {line}, column 9)"),
        ),
        (
            "check_update_interval = \"5 parsecs\"",
            "check_update_interval: invalid duration: \"5 parsecs\"".to_owned(),
        ),
        ("ports { https = 99999 }", "ports.https: invalid port: 99999".to_owned()),
        ("datacenter = \"Bad Name\"", "datacenter".to_owned()),
        ("bind_addr = \"nonsense\"", "bind_addr: invalid ip address: nonsense".to_owned()),
        ("log_level = \"loud\"", "Invalid log level: loud".to_owned()),
        ("service { name = \"x\" prot = 1 }", "prot".to_owned()),
        ("encrypt = \"short\"", "encrypt has invalid key".to_owned()),
        (
            "tls { https { cert_file = \"no-such.pem\" key_file = \"no-such.pem\" } }",
            "no-such.pem".to_owned(),
        ),
    ] {
        let message = startup_error(&scratch, "bad.hcl", &format!("{valid_config}{text}\n"));
        assert!(message.contains(&expected), "{text}: {message}");
    }
    let message = startup_error(&scratch, "missing.hcl", "server = true\nbootstrap = true\n");
    assert!(message.contains("data_dir cannot be empty"), "{message}");
    assert!(
        !scratch.path("keys-data").exists(),
        "a failed start must not create the data directory"
    );
}

#[test]
fn rejects_invalid_flags() {
    let scratch = Scratch::new("bad-flag").unwrap();
    for (flags, expected) in [
        (&["-nosuch"][..], "flag provided but not defined: -nosuch"),
        (&["-server=maybe"], "invalid boolean value \"maybe\" for -server"),
        (&["-http-port=many"], "invalid value \"many\" for flag -http-port"),
        (&["-http-port=99999", "-dev"], "ports.http: invalid port: 99999"),
        (&["-node"], "flag needs an argument: -node"),
        (&["-bind=x", "-dev"], "bind_addr: invalid ip address: x"),
        (
            &["-bind=198.51.100.7", "-dev"],
            "bind_addr 198.51.100.7 is not an address of this machine; available addresses: ",
        ),
        (&["-config-file=nope.hcl"], "failed to read nope.hcl: No such file or directory"),
        (&["-config-file=nope.txt"], "nope.txt has unknown extension"),
        (
            &["-config-format=yaml", "-config-file=x"],
            "-config-format must be either 'hcl' or 'json'",
        ),
        (&["-hcl={{", "-dev"], "At 1:2: "),
        (&["stray", "-dev"], "Unexpected extra arguments: [stray -dev]"),
        (&["-dev", "-data-dir"], "flag needs an argument: -data-dir"),
    ] {
        let mut command = agent::consul_command(&consul_binary());
        command.arg("agent").args(flags);
        let message = startup_error_for_command(&scratch, command);
        assert!(message.contains(expected), "{flags:?}: {message}");
    }
}
