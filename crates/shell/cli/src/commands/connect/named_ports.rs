//! The named ports at which the mesh reaches a service, as the catalog lists them.

use std::collections::BTreeSet;
use std::time::Duration;

use model::mesh::port;
use model::{FullName, NodeService};
use serde::Deserialize;
use troubleshoot::report::{Code, Finding};

use crate::client::Client;
use crate::output::terminal::escape_line;

/// Maximum delay of a command by an agent that has no server.
const TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Instance {
    service: NodeService,
}

/// Returns the lowercase names that any proxy of `service` lists, or `None` if they are unknown: it
/// has no proxy, ACLs hide one, or the request failed.
pub(crate) async fn fetch(client: &Client, service: FullName<'_>) -> Option<BTreeSet<String>> {
    let FullName { peer, partition, namespace, name } = service;
    let request = client.get(&format!("/v1/health/connect/{name}")).query_if_set("peer", peer);
    let request = request.override_query("partition", partition).override_query("ns", namespace);
    let response = Box::pin(tokio::time::timeout(TIMEOUT, request.send_ok())).await.ok()?.ok()?;
    let instances: Vec<Instance> = response.json().ok()?;
    if instances.is_empty() || response.header("x-consul-results-filtered-by-acls").is_some() {
        return None;
    }
    let names = instances.iter().flat_map(|it| port::listed(&it.service, !peer.is_empty()));
    Some(names.map(str::to_ascii_lowercase).collect())
}

pub(crate) fn join(names: &BTreeSet<String>) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// Says that access to `service` cannot be limited to one port, if it has several.
pub(crate) fn coverage(service: &str, names: &BTreeSet<String>) -> Option<String> {
    (names.len() > 1).then(|| {
        let service = escape_line(service);
        format!("the export and the intentions of {service} cover all its ports: {}", join(names))
    })
}

/// Returns the [`coverage`] of each value of `-export`, which is `[NAMESPACE/]NAME`.
pub(crate) async fn export_findings(
    client: &Client,
    partition: &str,
    exports: &[String],
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for export in exports {
        let (namespace, name) = FullName::split_namespace(export, "");
        let names = fetch(client, FullName { peer: "", partition, namespace, name }).await;
        let summary = names.and_then(|names| coverage(export, &names));
        findings.extend(summary.map(|summary| Finding::new(Code::Export, summary)));
    }
    findings
}
