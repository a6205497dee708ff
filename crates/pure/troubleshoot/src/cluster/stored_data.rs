//! Detects a server that runs on data from another configuration, as after a reinstallation.

use crate::report::Finding;

const OTHER_DATACENTER: &str = "settings.other-datacenter";
const ACLS_DISABLED: &str = "settings.acls-disabled";

/// The finding codes for which every agent reports the gauge `doctor.findings`, even if it is 0.
pub const GAUGE_CODES: [&str; 2] = [OTHER_DATACENTER, ACLS_DISABLED];

pub fn other_datacenter(node: &str, configured: &str, stored: &str) -> Finding {
    let summary = format!("{node} serves the data of datacenter {stored} as {configured}");
    Finding::warning(OTHER_DATACENTER, summary).detail(format!(
        "Restore its configuration, with datacenter = \"{stored}\". To keep the new name, delete \
         the file datacenter in its data_dir. Then restart it."
    ))
}

pub fn acls_disabled(node: &str) -> Finding {
    let summary = format!("the data of {node} has ACL tokens, but ACLs are disabled");
    Finding::warning(ACLS_DISABLED, summary).detail(
        "Any client can read and change what they protected. Restore the acl block of its \
         configuration, and restart it.",
    )
}
