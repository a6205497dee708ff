//! The state of all servers, as one agent of either program sees it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use migration::{STATUS_PATH, ServerStatus, Standby, State, Status};
use model::member::{IMPLEMENTATION, MemberStatus, tag};
use serde::Deserialize;
use serde_json::Value;

use crate::client::Client;
use crate::host::NO_AGENT_HINT;
use crate::output::columns;
use crate::report::{Failure, Report, ResultExt};

const READ_TIMEOUT: Duration = Duration::from_secs(15);
const READ_ERROR: &str = "Error reading the state of the servers";
/// Consul's name for a server of its Raft configuration that gossip has forgotten.
const UNKNOWN_NODE: &str = "(unknown)";

pub(super) struct View {
    /// Name of the agent that responded.
    pub(super) node: String,
    /// All servers, beginning with that agent if it is one.
    pub(super) servers: Vec<ServerStatus>,
    /// A Proconsul server that the operator should ask instead. Set if the responding agent knows
    /// that server's state only through gossip.
    pub(super) better_source: Option<String>,
    losses: Vec<String>,
}

impl View {
    pub(super) async fn read(client: &Client) -> Result<Self, Failure> {
        let read = async {
            let response = client.get(STATUS_PATH).send().await.context(READ_ERROR)?;
            let hint = "; a server that runs Proconsul needs no leader for this";
            // Fall back to gossip if the agent has no migration status: Consul lacks the route
            // (404), and Proconsul's client agents reject the request (400).
            if matches!(response.status, 400 | 404) {
                return Self::read_from_gossip(client).await.map_err(|error| error.append(hint));
            }
            let hint = if response.status == 500 { hint } else { "" };
            let status = response.require_ok().and_then(|it| it.json()).context(READ_ERROR);
            let Status { node, servers, losses } = status.map_err(|error| error.append(hint))?;
            Ok(Self { node, servers, better_source: None, losses })
        };
        let view = tokio::time::timeout(READ_TIMEOUT, read).await.context(READ_ERROR)?;
        let mut view = view.map_err(for_existing_agent)?;
        view.servers.sort_by_key(|server| (server.node != view.node, server.node.clone()));
        Ok(view)
    }

    /// Reads the servers again, and keeps the names of those that the agent knows only by address.
    pub(super) async fn reread(&self, client: &Client) -> Result<Self, Failure> {
        let mut view = Self::read(client).await?;
        for server in view.servers.iter_mut().filter(|it| it.node == it.address.to_string()) {
            if let Some(known) = self.servers.iter().find(|it| it.address == server.address) {
                server.node.clone_from(&known.node);
            }
        }
        Ok(view)
    }

    async fn read_from_gossip(client: &Client) -> Result<Self, Failure> {
        let agent: Value = client.get("/v1/agent/self").fetch().await.context(READ_ERROR)?;
        let node = agent["Config"]["NodeName"].as_str().unwrap_or_default().to_owned();
        let members = Member::list(client).await?;
        if members.is_empty() {
            return Err(Failure::new(format!("{READ_ERROR}: the token needs node:read")));
        }
        let request = client.get("/v1/operator/raft/configuration").query("stale", "");
        let raft: RaftConfiguration = request.fetch().await.context(READ_ERROR)?;
        let mut view = Self { node, servers: Vec::new(), better_source: None, losses: Vec::new() };
        let has_leader = raft.servers.iter().any(|server| server.leader);
        for RaftServer { node, address, leader, voter } in raft.servers {
            let state = match members.iter().find(|member| member.name == node) {
                None => State::Unreachable,
                Some(member) if !member.is_proconsul() => State::Consul { is_leader: leader },
                Some(member) => {
                    view.better_source.get_or_insert_with(|| node.clone());
                    if member.tags.contains_key(tag::STANDBY) {
                        State::Standby(Standby::default())
                    } else {
                        State::Active { has_leader, is_voter: voter }
                    }
                }
            };
            let node = if node == UNKNOWN_NODE { address.to_string() } else { node };
            view.servers.push(ServerStatus { node, address, state, was_active: false });
        }
        Ok(view)
    }

    /// Returns the final report of a command, with a warning for each server that only gossip
    /// lists. Autopilot has removed such a server while it was down, so the command has not
    /// replaced it. The losses of the cutover are warnings too.
    pub(super) async fn conclude(&self, client: &Client, text: &str) -> Report {
        let members = client.get("/v1/agent/members").fetch::<Vec<Member>>().await;
        let absent = members.into_iter().flatten().filter(|member| {
            member.tags.contains_key(tag::RPC_PORT)
                && self.servers.iter().all(|server| server.node != member.name)
        });
        let warnings: Vec<_> = absent.map(|Member { name, .. }| {
            format!(
                "server {name} is no longer in the cluster and may have outdated data; unless you \
                 removed it, start it as Proconsul and run this command there"
            )
        }).collect();
        Report::text(text).warnings(warnings.iter().chain(&self.losses).map(String::as_str))
    }

    /// Returns the agent that responded, if it is a server.
    pub(super) fn local(&self) -> Option<&ServerStatus> {
        self.servers.iter().find(|server| server.node == self.node)
    }

    pub(super) fn select(&self, test: impl Fn(&State) -> bool) -> Vec<ServerStatus> {
        self.servers.iter().filter(|server| test(&server.state)).cloned().collect()
    }

    pub(super) fn table(&self) -> String {
        let rows = self.servers.iter().map(|ServerStatus { node, address, state, .. }| {
            let program = Program::of(state).map_or("unknown", Program::name);
            [node.clone(), address.to_string(), program.to_owned(), state.to_string()]
        });
        let header = ["Server", "Address", "Program", "State"].map(String::from);
        columns::table([header].into_iter().chain(rows))
    }
}

/// Removes the advice to start a development agent, which would replace a server's listener.
pub(super) fn for_existing_agent(failure: Failure) -> Failure {
    failure.replace(NO_AGENT_HINT, "; start this host's agent, or set -http-addr to another server")
}

pub(super) fn names(servers: &[ServerStatus], separator: &str) -> String {
    servers.iter().map(|server| &*server.node).collect::<Vec<_>>().join(separator)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Consul,
    Proconsul,
}

impl Program {
    pub(super) const fn of(state: &State) -> Option<Self> {
        match state {
            State::Unreachable => None,
            State::Consul { .. } => Some(Self::Consul),
            _ => Some(Self::Proconsul),
        }
    }

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Consul => "Consul",
            Self::Proconsul => "Proconsul",
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) tags: BTreeMap<String, String>,
    status: u8,
}

impl Member {
    /// Lists the members that are alive.
    pub(super) async fn list(client: &Client) -> Result<Vec<Self>, Failure> {
        let members = client.get("/v1/agent/members").fetch().await;
        let mut members: Vec<Self> = members.context("Error listing the members")?;
        members.retain(|member| member.status == MemberStatus::Alive as u8);
        members.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(members)
    }

    pub(super) fn is_proconsul(&self) -> bool {
        self.tags.get(tag::IMPLEMENTATION).is_some_and(|name| name == IMPLEMENTATION)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RaftConfiguration {
    servers: Vec<RaftServer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RaftServer {
    node: String,
    address: SocketAddr,
    leader: bool,
    voter: bool,
}
