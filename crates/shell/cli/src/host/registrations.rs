//! Reads the services that the agent has persisted, which needs neither the agent nor a token.

use serde_json::Value;

use super::layout::Host;

#[derive(Default)]
pub(crate) struct Registrations {
    /// The instances, without the tokens that their files hold.
    pub(crate) instances: Vec<Value>,
    /// Paths of the files that could not be read.
    pub(crate) unreadable: Vec<String>,
}

impl Registrations {
    /// Reads the files that `crates/shell/local-state/src/registry_files.rs` writes.
    pub(crate) fn read(host: &Host) -> Self {
        const NESTED: &str = "namespaces";
        let services = host.data.subdirectory("services");
        let mut found = Self::default();
        for directory in [services.subdirectory(NESTED), services] {
            for name in directory.names() {
                if name == NESTED || name.ends_with(".tmp") {
                    continue;
                }
                let text = directory.read(&name).ok().flatten().unwrap_or_default();
                let file: Value = serde_json::from_str(&text).unwrap_or_default();
                if let Some(mut fields) = file["Service"].as_object().cloned() {
                    fields.retain(|key, _| key != "CreateIndex" && key != "ModifyIndex");
                    found.instances.push(Value::Object(fields));
                } else {
                    found.unreadable.push(directory.path().join(name).display().to_string());
                }
            }
        }
        found
    }
}
