//! The caller of a diagnosis, and the part of it that the caller may see.
//!
//! A token with `operator:read` sees what its other permissions allow. A token of a joined host has
//! almost none of them, so the agents read on its behalf, and reduce the result to what the host's
//! administrator needs: faults and their remedies, but no log lines and no weak settings.
//! A host chooses the addresses of its instances, so the servers dial none of them on its behalf.
//!
//! The token of a team that runs a partition or a namespace gets the servers' state in the same
//! way, but reads the mesh with its own permissions. Neither learns of another partition.

#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::Arc};

use model::{
    Caller, NodeName, Scope, Str, Tenancy,
    acl::{Access, Authorizer, Names, Permission, Resource},
    member::Member,
    mesh::traffic::FlowEnd,
    tenancy::DEFAULT,
};
use server::{Identity, RpcError};
use state::{
    Reader,
    query::{PartitionList, host_tokens},
};
use troubleshoot::{
    cluster::agents::{AgentReport, Outcome},
    doctor::visibility::{self, Role},
    report::{Finding, Status},
};

use super::require_read;
use crate::Agent;

/// Replaces the error of a connection to a member. A host can announce a member at any address, and
/// the error would show whether that port is open.
const HIDDEN_ERROR: &str = "a host's token may not read the error";

#[derive(Clone, Debug)]
pub(super) struct Viewer {
    /// The caller as it arrived, which every server authorizes again.
    pub(super) presented: Caller,
    /// The caller with whose permissions the facts about agents are read.
    pub(super) reader: Caller,
    /// `None` for an operator.
    pub(super) team: Option<Team>,
}

/// The part of the cluster that the token of a host or of a team may see.
#[derive(Clone, Debug)]
pub(super) struct Team {
    /// The tenancy of the token.
    pub(super) tenancy: Tenancy,
    grant: Grant,
}

#[derive(Clone, Debug)]
enum Grant {
    /// A joined host, with the namespaces of its tokens. Neighbors are other partitions.
    Host {
        namespaces: BTreeSet<Str>,
        has_neighbors: bool,
    },
    Rules(Arc<Authorizer>),
}

impl Viewer {
    /// Fails unless `caller` has `operator:read`, or is a token of a joined host or of a team.
    pub(super) fn authorize(agent: &Agent, caller: &Caller) -> Result<Self, RpcError> {
        let presented = caller.clone();
        let identity = agent.cluster().identify(caller)?;
        let locally = require_read(agent, caller, Resource::Operator);
        // The servers are in the default partition, and must reach the same decision.
        let is_operator = locally.is_ok() && identity.allows(&operator_read(Tenancy::default()));
        match if is_operator { None } else { Team::of(agent, &identity) } {
            None => locally.map(|()| Self { presented, reader: caller.clone(), team: None }),
            team => Ok(Self { presented, reader: Caller::Agent, team }),
        }
    }

    pub(super) fn is_host(&self) -> bool {
        self.team.as_ref().is_some_and(|team| matches!(team.grant, Grant::Host { .. }))
    }

    /// Returns the viewer's team, unless that is a host of the only partition.
    pub(super) fn confined(&self) -> Option<&Team> {
        self.team
            .as_ref()
            .filter(|it| !matches!(it.grant, Grant::Host { has_neighbors: false, .. }))
    }

    /// Returns the permissions of a team's token.
    pub(super) fn rules(&self) -> Option<&Authorizer> {
        match &self.team.as_ref()?.grant {
            Grant::Rules(rules) => Some(rules.as_ref()),
            Grant::Host { .. } => None,
        }
    }

    /// Returns the caller with which a server reads the mesh. A host chooses its own upstreams and
    /// routes, so only ACL filters keep the cause of a failing call within its partition.
    pub(super) fn mesh_reader(&self) -> Caller {
        match self.confined() {
            None => self.reader.clone(),
            Some(team) if self.is_host() => Caller::PartitionReader(team.tenancy.partition.clone()),
            Some(_) => self.presented.clone(),
        }
    }

    /// Names the part of the cluster that is checked, unless it is the whole.
    pub(super) fn scope(&self) -> Option<String> {
        let Tenancy { partition, namespace } = &self.confined()?.tenancy;
        Some(if self.is_host() || &**namespace == DEFAULT {
            format!("partition {partition}")
        } else {
            format!("namespace {namespace} of partition {partition}")
        })
    }

    pub(super) fn sees_partition(&self, partition: &str) -> bool {
        self.team.as_ref().is_none_or(|team| *team.tenancy.partition == *partition)
    }

    pub(super) fn sees_node(&self, partition: &str, node: &NodeName) -> bool {
        self.sees_partition(partition)
            && self.team.as_ref().zip(self.rules()).is_none_or(|(team, rules)| {
                rules.can_read_node_in(&Scope::local(partition), &team.tenancy.namespace, node)
            })
    }

    /// Returns `true` for the servers, which all partitions share, and for the viewer's nodes.
    pub(super) fn sees_member(&self, member: &Member) -> bool {
        member.server_address().is_some()
            || self.sees_node(member.partition(), &(&member.name).into())
    }

    /// Returns `true` if a team's token may not read all nodes of its partition.
    pub(super) fn misses_nodes(&self) -> bool {
        self.team.as_ref().zip(self.rules()).is_some_and(|(team, rules)| {
            let Tenancy { partition, namespace } = &team.tenancy;
            !rules.can_read_all_nodes_in(&Scope::local(partition), namespace)
        })
    }

    /// Returns `true` for an operator, and if `end` is a service in the team's namespaces.
    pub(super) fn sees_service(&self, end: &FlowEnd) -> bool {
        let Some(Team { tenancy, grant }) = &self.team else { return true };
        let namespace = &end.service.namespace;
        let is_own = match grant {
            Grant::Host { namespaces, .. } => namespaces.contains(namespace),
            Grant::Rules(_) => &*tenancy.namespace == DEFAULT || tenancy.namespace == *namespace,
        };
        is_own && end.peer.is_local() && end.partition == tenancy.partition
    }

    /// Returns `false` if the viewer is a host, and a call between `ends` belongs to other
    /// namespaces. Without a local end, it belongs to the mesh gateways in the default namespace.
    pub(super) fn sees_call<'a>(&self, ends: impl Iterator<Item = &'a FlowEnd>) -> bool {
        let Some(Team { grant: Grant::Host { namespaces, .. }, .. }) = &self.team else {
            return true;
        };
        let mut local = ends.filter(|end| end.peer.is_local()).peekable();
        if local.peek().is_none() {
            return namespaces.iter().any(|it| &**it == DEFAULT);
        }
        local.any(|end| self.sees_service(end))
    }

    /// Reduces the report of the agent `name` of `partition`, unless the viewer is an operator.
    pub(super) fn reduce(&self, partition: &str, name: &str, report: &mut AgentReport) {
        if let Some(team) = &self.team {
            report.acl_settings = None;
            report.denies_calls_by_default = None;
            for error in report.unreachable_servers.values_mut() {
                HIDDEN_ERROR.clone_into(error);
            }
            // The error of a repair is a line of the log.
            let own = report.comparison.iter_mut().filter_map(|state| state.divergence.as_mut());
            for divergence in own.chain(report.quarantined_servers.values_mut()) {
                divergence.error = None;
            }
            let findings = std::mem::take(&mut report.findings);
            let role = team.role(name);
            report.findings = role.select(partition, name, report.raft.is_some(), findings);
        }
    }

    /// Returns the finding that stands for those which the viewer may not read.
    pub(super) fn hidden(&self, status: Status, subject: &str) -> Finding {
        visibility::hidden(self.is_host(), status, subject)
    }

    /// Hides the reason why a server is unreachable, unless the viewer is an operator.
    pub(super) fn hide_error(&self, outcome: &mut Outcome) {
        if self.team.is_some()
            && let Outcome::Unreachable(error) = outcome
        {
            HIDDEN_ERROR.clone_into(error);
        }
    }

    /// Gives a host the same outcome for every client agent without a report, because any program
    /// on a gossip port can cause the others.
    pub(super) fn hide_client_error(&self, outcome: &mut Outcome) {
        if self.team.is_some() && !matches!(outcome, Outcome::Responded { .. }) {
            *outcome = Outcome::Unreachable(HIDDEN_ERROR.to_owned());
        }
    }
}

impl Team {
    fn of(agent: &Agent, identity: &Identity) -> Option<Self> {
        let token = identity.token()?;
        let tenancy = token.tenancy();
        if token.host.is_none() {
            return Self::with_rules(tenancy, identity.authorizer()?);
        }
        let mut namespaces = BTreeSet::from([tenancy.namespace.clone()]);
        // An agent token can read the tokens of its host's services, and so their namespaces.
        if let Some((server, node)) = agent.server().zip(token.grants.node_identities.first()) {
            let store = server.store();
            let own = host_tokens(&Reader::new(&store), &tenancy.partition, &node.node_name);
            let own = own.into_iter().flat_map(|tokens| tokens.0);
            namespaces.extend(own.map(|it| it.token.purpose.tenancy(&tenancy.partition).namespace));
        }
        let has_neighbors = match agent.server() {
            Some(server) => server.store().query(&PartitionList).len() > 1,
            None => {
                let members = agent.pool().members();
                &*tenancy.partition != DEFAULT
                    || members.values().any(|it| it.partition() != DEFAULT)
            }
        };
        Some(Self { tenancy, grant: Grant::Host { namespaces, has_neighbors } })
    }

    /// Returns the role in which the team reads the findings of the agent `name`.
    fn role(&self, name: &str) -> Role<'_> {
        let partition = &*self.tenancy.partition;
        match &self.grant {
            Grant::Host { has_neighbors, .. } => Role::Host(has_neighbors.then_some(partition)),
            Grant::Rules(rules) => {
                let tenancy = Tenancy::of_partition(partition);
                let names = Names::One(name.into());
                let read =
                    Permission { resource: Resource::Agent, access: Access::Read, names, tenancy };
                Role::Team { partition, reads_agent: rules.allows(&read) }
            }
        }
    }

    /// Returns the team of a token that runs its own partition or namespace.
    fn with_rules(tenancy: Tenancy, rules: &Arc<Authorizer>) -> Option<Self> {
        let services = Permission {
            resource: Resource::Service,
            access: Access::Write,
            names: Names::Every,
            tenancy: tenancy.clone(),
        };
        let operator = operator_read(Tenancy::of_partition(&tenancy.partition));
        let is_team =
            tenancy != Tenancy::default() && (rules.allows(&services) || rules.allows(&operator));
        is_team.then(|| Self { tenancy, grant: Grant::Rules(Arc::clone(rules)) })
    }
}

fn operator_read(tenancy: Tenancy) -> Permission {
    Permission {
        resource: Resource::Operator,
        access: Access::Read,
        names: Names::Unnamed,
        tenancy,
    }
}

#[cfg(test)]
fn viewer_of(team: Option<Team>) -> Viewer {
    Viewer { presented: Caller::ANONYMOUS, reader: Caller::Agent, team }
}

#[cfg(test)]
fn host_of(partition: &str, has_neighbors: bool) -> Viewer {
    let grant = Grant::Host { namespaces: BTreeSet::new(), has_neighbors };
    viewer_of(Some(Team { tenancy: Tenancy::of_partition(partition), grant }))
}

#[test]
fn host_cannot_tell_a_closed_port_of_a_member_from_an_open_one() {
    for (viewer, expected) in
        [(host_of(DEFAULT, false), HIDDEN_ERROR), (viewer_of(None), "refused")]
    {
        let mut outcome = Outcome::Unreachable("refused".to_owned());
        viewer.hide_error(&mut outcome);
        assert!(matches!(outcome, Outcome::Unreachable(error) if error == expected));
        let mut outcome = Outcome::Unsupported;
        viewer.hide_client_error(&mut outcome);
        assert_eq!(matches!(outcome, Outcome::Unreachable(_)), viewer.is_host());
        let unreachable_servers = [("s2".to_owned(), "refused".to_owned())].into();
        let mut report = AgentReport { unreachable_servers, ..AgentReport::default() };
        report.quarantined_servers.entry("s2".to_owned()).or_default().error = Some("log".into());
        viewer.reduce(DEFAULT, "s1", &mut report);
        assert_eq!(report.quarantined_servers["s2"].error.is_none(), viewer.is_host());
        assert_eq!(report.unreachable_servers["s2"], expected);
    }
}

#[test]
fn call_without_a_local_end_belongs_to_the_default_namespace() {
    let remote = FlowEnd::new(&"plant".into(), DEFAULT, DEFAULT, "db");
    let billing = FlowEnd::new(&model::PeerName::local(), DEFAULT, "billing", "web");
    for namespace in [DEFAULT, "billing"] {
        let grant = Grant::Host { namespaces: [namespace.into()].into(), has_neighbors: false };
        let host = viewer_of(Some(Team { tenancy: Tenancy::default(), grant }));
        assert_eq!(host.sees_call(std::iter::once(&remote)), namespace == DEFAULT);
        assert_eq!(host.sees_call([&billing, &remote].into_iter()), namespace != DEFAULT);
    }
}

#[test]
fn host_reads_the_mesh_of_only_its_partition() {
    assert_eq!(host_of("finance", true).mesh_reader(), Caller::PartitionReader("finance".into()));
}

#[test]
fn team_is_a_token_that_runs_its_partition_or_namespace() {
    use model::acl::{DefaultPolicy, Rules};

    let team = |partition: &str, namespace: &str, text: &str| {
        let tenancy = Tenancy { partition: partition.into(), namespace: namespace.into() };
        let rules = Authorizer::new(Rules::parse_in(text, &tenancy).unwrap(), DefaultPolicy::Deny);
        Team::with_rules(tenancy, &Arc::new(rules))
    };
    let write = r#"service_prefix "" { policy = "write" }"#;
    assert!(team(DEFAULT, DEFAULT, write).is_none());
    assert!(team("finance", "billing", &write.replace("write", "read")).is_none());

    let billing = viewer_of(team("finance", "billing", write));
    assert_eq!(billing.mesh_reader(), billing.presented);
    assert!(billing.misses_nodes());
    let local = model::PeerName::local();
    let seen = [("finance", "billing"), ("finance", DEFAULT), (DEFAULT, "billing")]
        .map(|(partition, namespace)| FlowEnd::new(&local, partition, namespace, "api"))
        .map(|end| billing.sees_service(&end));
    assert_eq!(seen, [true, false, false]);
}
