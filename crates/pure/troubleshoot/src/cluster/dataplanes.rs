//! Summarizes the proxies without an agent. The servers configure them, and no health check shows a
//! fault of that configuration, so they keep getting calls.

use model::{ServiceKind, Timestamp};

use super::MAX_LISTED;
use crate::{
    proxies::ProxyReport,
    report::{Code, Finding, Status},
};

/// Reports the proxies that pass their checks, but are broken or have no status.
pub fn findings(proxies: &[ProxyReport], now: Timestamp) -> Vec<Finding> {
    let mut failing = Vec::new();
    let mut unknown = Vec::new();
    let in_service = || proxies.iter().filter(|it| it.agentless && it.passes_checks);
    for proxy in in_service() {
        let Some(worst) = proxy.findings(now).into_iter().next() else { continue };
        match worst.status {
            Status::Unknown => unknown.push(worst.summary),
            // Ignore the warning about unsupported settings, except on an API gateway, where it
            // means that a route does not work.
            Status::Broken | Status::Warning
                if worst.code != Code::ProxyUnsupported
                    || proxy.kind == ServiceKind::ApiGateway =>
            {
                failing.push(worst.summary);
            }
            _ => {}
        }
    }
    let total = in_service().count();
    let report = |code: Code, state: &str, mut details: Vec<String>| {
        let count = details.len();
        details.truncate(MAX_LISTED);
        let summary = format!("{state} for {count} of {total} proxies without an agent");
        (count > 0).then(|| Finding::new(code, summary).evidence_lines(details))
    };
    let failing = report(Code::DataplaneFailing, "a fault is reported", failing);
    let unknown = report(Code::DataplaneUnchecked, "the status is unknown", unknown);
    failing.into_iter().chain(unknown).collect()
}

pub fn unreadable(cause: &str) -> Finding {
    Finding::new(
        Code::DataplaneUnchecked,
        format!("the proxies without an agent were not checked: {cause}"),
    )
}
