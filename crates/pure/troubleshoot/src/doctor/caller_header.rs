//! Finds the sidecars whose `caller_header` is ignored by the agent that configures them.
//!
//! A planner that knows the setting reports by itself why it cannot apply it: as a warning of an
//! Envoy, or as the reason for a closed listener. That covers an agent of 0.6.0 with newer servers.

use std::collections::BTreeSet;

use model::{
    CheckServiceNode, NodeName, PeerName, ServiceKind,
    config_entry::Entries,
    mesh::{caller_header, traffic::FlowEnd},
};
use serde::Deserialize;
use state::{Reader, query::LeaderView};

use super::causes::folded_end;
use crate::{
    cluster::list_names,
    report::{Code, Finding},
};

/// The sidecars whose registration or `proxy-defaults` ask for the header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct CallerHeaders(Vec<Sidecar>);

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct Sidecar {
    service: FlowEnd,
    /// Its ID and its node, for a sentence.
    name: String,
    /// The node of its agent, or of the server that holds its stream.
    agent: NodeName,
}

impl CallerHeaders {
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        instances: &[CheckServiceNode],
    ) -> Self {
        let asks = |instance: &&CheckServiceNode| {
            let row = &instance.service;
            let config = if row.proxy.config.contains_key(caller_header::KEY) {
                Some(&row.proxy.config)
            } else {
                reader.proxy_defaults(&row.partition).and_then(|defaults| defaults.config.as_ref())
            };
            // The application may trust the header although the value is invalid.
            row.kind == ServiceKind::ConnectProxy
                && config.is_some_and(|it| caller_header::is_requested(it) != Ok(false))
        };
        let sidecar = |instance: &CheckServiceNode| {
            let row = &instance.service;
            let node = &instance.node.node;
            let server = leader.proxy_status(instance).and_then(|it| it.status.server.clone());
            let name = &row.proxy.destination_service_name;
            Sidecar {
                service: folded_end(&PeerName::local(), &row.partition, &row.namespace, name),
                name: format!("{} on node {node}", row.id),
                agent: server.map_or_else(|| node.folded(), |it| NodeName::of(&it).folded()),
            }
        };
        let is_open = |instance: &&CheckServiceNode| {
            leader
                .proxy_status(instance)
                .is_none_or(|it| it.is_expired || !it.status.problem_is_critical)
        };
        Self(instances.iter().filter(asks).filter(is_open).map(sidecar).collect())
    }

    /// Reports the sidecars of the visible services whose agent is among the case-folded `unaware`.
    pub fn finding(
        &self,
        unaware: &BTreeSet<NodeName>,
        is_visible: impl Fn(&FlowEnd) -> bool,
    ) -> Option<Finding> {
        let exposed =
            self.0.iter().filter(|it| unaware.contains(&it.agent) && is_visible(&it.service));
        let (names, agents): (Vec<String>, BTreeSet<String>) =
            exposed.map(|it| (it.name.clone(), it.agent.to_string())).unzip();
        if names.is_empty() {
            return None;
        }
        let summary = format!("caller_header has no effect at {}", list_names(&names));
        let agents = list_names(&Vec::from_iter(agents));
        Some(
            Finding::new(Code::ProxyCallerHeader, summary)
                .effect("Any caller can choose the X-Consul-Caller that the application gets.")
                .evidence(format!(
                    "These agents run Consul, or release 0.6.0 or earlier: {agents}."
                )),
        )
    }
}
