//! Detects a server that runs on data from another configuration, as after a reinstallation.

use crate::report::{Code, Finding};

/// The finding codes for which every agent reports the gauge `doctor.findings`, even if it is 0.
pub const GAUGE_CODES: [Code; 2] = [Code::SettingsOtherDatacenter, Code::SettingsAclsDisabled];

pub fn other_datacenter(node: &str, configured: &str, stored: &str) -> Finding {
    let summary = format!("{node} serves the data of datacenter {stored} as {configured}");
    Finding::new(Code::SettingsOtherDatacenter, summary).on_host(node).fix(format!(
        "Restore its configuration, with datacenter = \"{stored}\". To keep the new name, delete \
         the file datacenter in its data_dir. Then restart it."
    ))
}

pub fn acls_disabled(node: &str) -> Finding {
    let summary = format!("the data of {node} has ACL tokens, but ACLs are disabled");
    Finding::new(Code::SettingsAclsDisabled, summary).on_host(node)
}
