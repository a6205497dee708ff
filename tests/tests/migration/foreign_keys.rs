//! Compares the keys that a rollback rejects with those that Consul rejects.

use std::collections::BTreeSet;

use product_tests::{agent::consul_command, binary, log, project, scratch::Scratch};
use serde_json::Value;

/// A new key without the mark would pass a rollback's checks, and then keep Consul from starting.
#[test]
#[ignore = "release: consul"]
fn reference_marks_every_key_that_consul_rejects() {
    let page = log::read(&project::path("docs/reference/configuration.md"));
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
    let rows: Vec<_> = rows.filter(|(key, _)| !key.ends_with('*')).collect();
    let mut config = Value::Null;
    for (key, _) in &rows {
        key.split('.').fold(&mut config, |section, name| &mut section[name]);
    }
    let scratch = Scratch::new("foreign-keys").unwrap();
    scratch.write("all.json", &config.to_string()).unwrap();
    let mut validate = consul_command(&binary::oracle());
    let output = validate.arg("validate").arg(scratch.path("all.json")).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    let lines = errors.lines().filter_map(|line| line.split_once("invalid config key "));
    let rejected: BTreeSet<&str> = lines.map(|(_, key)| key.trim()).collect();
    for (key, row) in rows {
        let is_rejected =
            rejected.iter().any(|name| key == *name || key.starts_with(&format!("{name}.")));
        // A mark that names a release may or may not apply to this Consul.
        if !row.contains("**Not in Consul** before") {
            assert_eq!(row.contains("**Not in Consul**"), is_rejected, "{key}\n{errors}");
        }
    }
}
