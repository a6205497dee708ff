//! The finding about the proxies whose status no agent reports.

use std::collections::BTreeSet;

use crate::{
    cluster::list_names,
    commands::Command,
    report::{Code, Finding},
};

/// Names each proxy at most once. `unverified` are those of `all` that pass no health check.
pub fn finding(all: &[String], unverified: &[String]) -> Finding {
    let (subject, evidence) = if unverified.is_empty() {
        (list_names(all), vec!["They pass their health checks.".to_owned()])
    } else if unverified.len() == all.len() {
        (list_names(all), vec!["No health check shows that they run.".to_owned()])
    } else {
        let listed: BTreeSet<&String> = unverified.iter().collect();
        let passing: Vec<&String> = all.iter().filter(|it| !listed.contains(it)).collect();
        let evidence = vec![
            format!("No health check shows that these run: {}.", list_names(unverified)),
            format!("These pass their health checks: {}.", list_names(&passing)),
        ];
        (format!("{} proxies", all.len()), evidence)
    };
    let summary = format!("the calls of {subject} were not checked: no agent reports their status");
    Finding::new(Code::MeshNotChecked, summary).evidence_lines(evidence).command(Command::Proxies)
}
