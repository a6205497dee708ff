//! Findings about the voters, the releases of the agents, and federation.

use consul_format::export::ConsulVersion;
use model::NodeName;

use super::facts::{Facts, listing};
use crate::report::{Code, Finding, Status};

/// First release that can reject writes after a reload, which is how a single server is fenced.
const WRITE_LIMITS_VERSION: ConsulVersion = ConsulVersion::new(1, 15, 0);
/// First release after those that the tests run.
const UNTESTED_VERSION: ConsulVersion = ConsulVersion::new(1, 23, 0);
/// First release after those whose source has been compared with Proconsul.
const UNKNOWN_VERSION: ConsulVersion = ConsulVersion::new(2, 2, 0);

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
    let untested = |is_unknown: bool| {
        let is_listed = move |version: ConsulVersion| {
            version >= UNTESTED_VERSION && (version >= UNKNOWN_VERSION) == is_unknown
        };
        let listed = members().filter(move |member| member.version().is_some_and(is_listed));
        listed.map(|member| format!("{}: {}", member.name, member.build()))
    };
    let found = [
        listing(
            Finding::new(Code::MigrationFederated, "the cluster is federated with other datacenters; make it independent, and connect them with cluster peering"),
            facts.datacenters.iter().skip(1).chain(primaries.map(|it| &it.primary_datacenter)),
        ),
        (voters % 2 == 0).then(|| {
            Finding::new(Code::MigrationEvenVoters, format!("with {voters} voters, no single restart moves the majority; add or remove a server"))
        }),
        listing(
            Finding::new(Code::MigrationNonVoter, "some servers do not vote; wait until they are promoted, or remove them"),
            facts.servers.iter().filter(|server| !server.voter).map(|server| &server.node),
        ),
        match &facts.health {
            Ok(health) => listing(
                Finding::new(Code::MigrationUnhealthyServer, "some servers are unhealthy, and the cutover tolerates no failure; repair or remove them")
                    .command("consul operator autopilot state"),
                facts.servers.iter().map(|server| &server.node).filter(|name| health.get(*name) != Some(&true)),
            ),
            Err(cause) => Some(Finding::new(Code::MigrationHealthUnknown, "the health of the servers was not checked").detail(cause)),
        },
        single_version.filter(|version| *version < WRITE_LIMITS_VERSION).map(|version| {
            Finding::new(Code::MigrationSingleServer, format!("a single server of Consul {version} cannot stop accepting writes during the copy; upgrade it to 1.15, or add two servers"))
        }),
        listing(
            Finding::new(Code::MigrationOldAgent, "some agents are older than Consul 1.14; upgrade them"),
            old.map(|member| format!("{}: {}", member.name, member.build())),
        ),
        listing(
            Finding::new(Code::MigrationEnterprise, "some agents run Consul Enterprise; move them to the community edition first"),
            members().filter(|member| member.build().contains("+ent") || member.tags.contains_key("ft_ns")).map(|member| &member.name),
        ),
        listing(
            Finding::new(Code::MigrationUntestedRelease, "support for Consul 2.0 and 2.1 follows their source and was never run, and their new features are missing; rehearse on a copy of the cluster"),
            untested(false),
        ),
        listing(
            Finding::new(Code::MigrationUntestedRelease, "some agents are newer than Consul 2.1, and this release does not know what they need; use a newer Proconsul, or rehearse on a copy of the cluster").with_status(Status::Unknown),
            untested(true),
        ),
        listing(
            Finding::new(Code::MigrationVersionUnknown, "the releases of some agents were not checked; use a token with node:read on all nodes"),
            unread,
        ),
    ];
    found.into_iter().flatten().collect()
}
