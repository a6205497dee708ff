//! A finding about the Envoys that a cluster may run.
//!
//! Consul does not record the version of an Envoy. Each of its releases accepts only a few, so the
//! release that configures a proxy shows how old the proxy can be.

use std::collections::BTreeMap;

use consul_format::export::ConsulVersion;
use model::{NodeName, ServiceKind, tenancy::DEFAULT};
use state::Key;

use super::facts::{Facts, listing};
use crate::report::{Code, Finding};

/// First release that accepts no Envoy before 1.26, which cannot read the default bootstrap.
const RECENT_ENVOYS_VERSION: ConsulVersion = ConsulVersion::new(1, 19, 0);

pub(super) fn finding(facts: &Facts) -> Option<Finding> {
    let agents = facts.members.iter().filter_map(|member| {
        Some((NodeName::of(&member.name).key().into_owned(), member.version()?))
    });
    let agents: BTreeMap<String, ConsulVersion> = agents.collect();
    let servers = facts.oldest_server_version();
    let tables = facts.tables();
    let nodes = tables.nodes.rows().filter(|node| node.peer_name.is_local()).filter_map(|node| {
        let key = node.node.key();
        // The servers configure the proxies of a node that has no agent.
        let version = agents.get(&*key).copied().or(servers)?;
        let services = tables.services.below(&Key::of(&[DEFAULT, "", &key]));
        let has_proxy = services.iter().any(|service| service.kind != ServiceKind::Typical);
        let is_named = has_proxy && version < RECENT_ENVOYS_VERSION;
        is_named.then(|| format!("{}: Consul {version}", node.node))
    });
    let summary = "proxies on these nodes may run an Envoy older than 1.26, which needs \
                   -envoy-version with `consul connect envoy -bootstrap` and lacks some features; \
                   check `envoy --version`, and see the manual's page on Envoy";
    listing(Finding::new(Code::MigrationOldEnvoy, summary), nodes)
}
