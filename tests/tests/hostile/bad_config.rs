//! An agent with invalid configuration exits with a one-line error that gives the position in the
//! file.

use std::fs;

use product_tests::agent::{self, Plan};
use product_tests::scratch::Scratch;

use crate::consul;
use crate::starts::{refused, refused_file, refused_start};

#[test]
fn rejects_unparsable_files_with_line_and_column() {
    let scratch = Scratch::new("bad-file").unwrap();
    let deep = "[".repeat(100_000);
    for (name, text, words) in [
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
        ("list.json", "[1]", "list.json: At 1:1: the file must hold an object"),
    ] {
        let said = refused(&scratch, name, text);
        assert!(said.starts_with("failed to parse ") && said.contains(words), "{name}: {said}");
    }
    let file = scratch.path("latin.hcl");
    fs::write(&file, b"server = true\nnode_name = \"Gr\xfcn\"\n").unwrap();
    let said = refused_file(&scratch, &file);
    assert!(said.contains("latin.hcl: At 2:16: the bytes are not UTF-8"), "{said}");
}

#[test]
fn names_unknown_keys_and_invalid_values() {
    let scratch = Scratch::new("bad-key").unwrap();
    let plan = Plan::new(&consul(), "keys", "dc1");
    let good = plan.config(&scratch.path("keys-data"));
    let line = good.lines().count() + 1;
    for (text, words) in [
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
        let said = refused(&scratch, "bad.hcl", &format!("{good}{text}\n"));
        assert!(said.contains(&words), "{text}: {said}");
    }
    let said = refused(&scratch, "missing.hcl", "server = true\nbootstrap = true\n");
    assert!(said.contains("data_dir cannot be empty"), "{said}");
    assert!(
        !scratch.path("keys-data").exists(),
        "a failed start must not create the data directory"
    );
}

#[test]
fn rejects_invalid_flags() {
    let scratch = Scratch::new("bad-flag").unwrap();
    for (flags, words) in [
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
        let mut command = agent::consul(&consul());
        command.arg("agent").args(flags);
        let said = refused_start(&scratch, command);
        assert!(said.contains(words), "{flags:?}: {said}");
    }
}
