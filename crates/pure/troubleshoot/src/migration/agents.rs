//! Findings about the voters, the releases of the agents and their Envoys, and federation.

use std::collections::BTreeMap;

use consul_format::export::ConsulVersion;
use model::{NodeName, ServiceKind, tenancy::DEFAULT};
use state::Key;

use super::facts::{ConsulMember, Facts, listing};
use crate::report::{Code, Finding, Status};

/// First release that can reject writes after a reload, which is how a single server is fenced.
const WRITE_LIMITS_VERSION: ConsulVersion = ConsulVersion::new(1, 15, 0);
/// First release after those that the tests run.
const UNTESTED_VERSION: ConsulVersion = ConsulVersion::new(1, 23, 0);
/// First release after those whose source has been compared with Proconsul.
const UNKNOWN_VERSION: ConsulVersion = ConsulVersion::new(2, 2, 0);
/// First release that accepts no Envoy before 1.26, which cannot read the default bootstrap.
const RECENT_ENVOYS_VERSION: ConsulVersion = ConsulVersion::new(1, 19, 0);

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let voters = facts.servers.iter().filter(|server| server.voter).count();
    let members = || facts.members.iter().filter(|member| !member.has_left());
    let old =
        members().filter(|member| member.version().is_some_and(|it| it < ConsulVersion::OLDEST));
    // ACLs filter the list of members silently, so compare it with the catalog.
    let mut unread = facts.agent_nodes();
    unread.extend(facts.servers.iter().map(|server| NodeName::of(&server.node).key().into_owned()));
    for member in &facts.members {
        let name = NodeName::of(&member.name).key().into_owned();
        if member.version().is_some() || member.has_left() {
            unread.remove(&name)
        } else {
            unread.insert(name)
        };
    }
    let primaries = facts
        .server_settings()
        .filter(|it| !["", &it.datacenter].contains(&it.primary_datacenter.as_str()));
    let single_version = facts.oldest_server_version().filter(|_| voters == 1);
    let describe = |member: &ConsulMember| format!("{}: {}", member.name, member.build());
    let untested = |is_unknown: bool| {
        let is_listed = move |version: ConsulVersion| {
            version >= UNTESTED_VERSION && (version >= UNKNOWN_VERSION) == is_unknown
        };
        members().filter(move |member| member.version().is_some_and(is_listed)).map(describe)
    };
    let even = "no single restart moves the majority";
    let single = "cannot stop accepting writes during the copy";
    let newer =
        "some agents are newer than Consul 2.1, and this release does not know what they need";
    let newer = Finding::new(Code::MigrationUntestedRelease, newer)
        .with_status(Status::Unknown)
        .fix("Use a newer Proconsul, or rehearse on a copy of the cluster.");
    let others = facts.datacenters.iter().skip(1).chain(primaries.map(|it| &it.primary_datacenter));
    let non_voters = facts.servers.iter().filter(|server| !server.voter);
    let servers = facts.servers.iter().map(|server| &server.node);
    let enterprise =
        members().filter(|it| it.build().contains("+ent") || it.tags.contains_key("ft_ns"));
    let found = [
        listing(Code::MigrationFederated, others),
        (voters % 2 == 0).then(|| {
            Finding::new(Code::MigrationEvenVoters, format!("with {voters} voters, {even}"))
                .fix("Add or remove a server.")
        }),
        listing(Code::MigrationNonVoter, non_voters.map(|server| &server.node)),
        match &facts.health {
            Ok(health) => listing(
                Code::MigrationUnhealthyServer,
                servers.filter(|it| health.get(*it) != Some(&true)),
            ),
            Err(cause) => Some(Finding::from(Code::MigrationHealthUnknown).evidence(cause)),
        },
        single_version.filter(|version| *version < WRITE_LIMITS_VERSION).map(|version| {
            let summary = format!("a single server of Consul {version} {single}");
            Finding::new(Code::MigrationSingleServer, summary)
                .fix("Upgrade it to 1.15, or add two servers.")
        }),
        listing(Code::MigrationOldAgent, old.map(describe)),
        listing(Code::MigrationEnterprise, enterprise.map(|member| &member.name)),
        listing(Code::MigrationUntestedRelease, untested(false)),
        listing(newer, untested(true)),
        listing(Code::MigrationVersionUnknown, unread),
    ];
    found.into_iter().flatten().collect()
}

/// Reports the nodes that may run an old Envoy. Consul does not record an Envoy's version, but each
/// of its releases accepts only a few, so the one that configures a proxy shows how old it can be.
pub(super) fn old_envoys(facts: &Facts) -> Option<Finding> {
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
    listing(Code::MigrationOldEnvoy, nodes)
}
