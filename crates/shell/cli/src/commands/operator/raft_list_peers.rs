//! `consul operator raft list-peers`.

use serde::Deserialize;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct RaftListPeers {
    http: ClientFlags,
}

/// Response of `/v1/operator/raft/configuration`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Configuration {
    servers: Vec<Server>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Server {
    #[serde(rename = "ID")]
    id: String,
    #[serde(default)]
    node: String,
    #[serde(default)]
    address: String,
    #[serde(default)]
    leader: bool,
    #[serde(default)]
    protocol_version: String,
    #[serde(default)]
    voter: bool,
    #[serde(default)]
    last_index: u64,
}

impl Subcommand for RaftListPeers {
    const PAGE: HelpPage = HelpPage {
        path: "operator raft list-peers",
        synopsis: "List the Raft peers",
        usage: &["[options]"],
        about: &[
            "List the servers in the Raft peer set. The output shows which server is the leader, \
             which servers are voters, and how far each follower lags behind the leader.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).context("Error initializing client")?;
        let configuration: Configuration = client
            .get("/v1/operator/raft/configuration")
            .fetch()
            .await
            .context("Error getting peers: Failed to retrieve raft configuration")?;
        Ok(Report::text(format_peer_table(&configuration.servers)))
    }
}

fn format_peer_table(servers: &[Server]) -> String {
    let leader = servers.iter().find(|server| server.leader);
    // A stale response has the index of the responding server only.
    let leader_index = leader.map(|leader| leader.last_index).filter(|index| *index > 0);
    let heading = [
        "Node",
        "ID",
        "Address",
        "State",
        "Voter",
        "RaftProtocol",
        "Commit Index",
        "Trails Leader By",
    ]
    .map(str::to_owned);
    let rows = servers.iter().map(|server| {
        let protocol =
            if server.protocol_version.is_empty() { "<=1" } else { &server.protocol_version };
        let lag = match leader_index.map(|index| index.saturating_sub(server.last_index)) {
            _ if server.leader => "-".to_owned(),
            None => "unknown".to_owned(),
            Some(1) => "1 commit".to_owned(),
            Some(commits) => format!("{commits} commits"),
        };
        [
            server.node.clone(),
            server.id.clone(),
            server.address.clone(),
            if server.leader { "leader" } else { "follower" }.to_owned(),
            server.voter.to_string(),
            protocol.to_owned(),
            server.last_index.to_string(),
            lag,
        ]
    });
    columns::table(std::iter::once(heading).chain(rows))
}

#[cfg(test)]
mod tests {
    use super::{Server, format_peer_table};

    fn server(id: &str, leader: bool, last_index: u64) -> Server {
        Server {
            id: id.into(),
            node: "n".into(),
            address: "a".into(),
            leader,
            protocol_version: String::new(),
            voter: true,
            last_index,
        }
    }

    #[test]
    fn shows_follower_lag_in_commits() {
        let text = format_peer_table(&[
            server("1", true, 9),
            server("2", false, 8),
            server("3", false, 9),
        ]);
        let last_cells: Vec<&str> =
            text.lines().map(|line| line.rsplit("  ").next().unwrap()).collect();
        assert_eq!(last_cells, ["Trails Leader By", "-", "1 commit", "0 commits"]);
        assert!(text.contains("<=1"));
    }
}
