//! `consul operator raft recover`.

use std::io::{BufRead, BufReader, Read};

use raft::{
    ServerInfo,
    recovery::{Peer, stored_configuration, write_peers_file},
};

use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const MAX_ANSWER_BYTES: u64 = 64;

#[derive(Default)]
pub(crate) struct RaftRecover {
    data_dir: String,
    keep: Vec<String>,
    yes: bool,
}

impl Subcommand for RaftRecover {
    const PAGE: HelpPage = HelpPage {
        path: "operator raft recover",
        synopsis: "Recover a cluster that has lost its quorum for good",
        usage: &["-data-dir DIR [-keep SERVER[=IP:PORT]]... [-yes]"],
        about: &[
            "Replace the Raft configuration of a stopped server, by writing `raft/peers.json` to \
             its data directory. Use this command only if a majority of the servers cannot be \
             brought back. Writes that reached only the lost servers are lost.",
            "Stop all remaining servers. As the user that runs the agent, show the stored \
             configuration:",
            "$ consul operator raft recover -data-dir /opt/consul",
            "Run the command with the same `-keep` flags on every server that you keep, then \
             start these servers. Before any other server returns, move its `raft` directory \
             elsewhere, and keep it: it may hold writes that these servers lack.",
            "$ consul operator raft recover -data-dir /opt/consul -keep server-1",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.data_dir, "data-dir", "Data directory of the stopped server.");
        set.list(
            &mut self.keep,
            "keep",
            "Node name or ID of a server that becomes a voter of the recovered cluster, \
             optionally followed by `=` and its new address. May be repeated.",
        );
        set.switch(&mut self.yes, "yes", "Write the file without asking for confirmation.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.data_dir.is_empty() {
            return Err(Failure::new("Must specify -data-dir, the data_dir of the stopped server"));
        }
        let directory = call.environment.resolve_path(&self.data_dir);
        let id_file = directory.join("node-id");
        let node_id = std::fs::read_to_string(&id_file).map_err(|error| {
            let file = id_file.display();
            Failure::new(format!("Error reading {file}: {error}; pass the server's data_dir"))
        })?;
        let node_id = node_id.trim().to_ascii_lowercase();
        let stored = stored_configuration(&directory, &node_id).map_err(describe);
        let stored = stored.context("Error reading the Raft configuration")?;
        let peers = select_peers(&stored, &self.keep).map_err(Failure::new)?;
        let table = Report::text(format_servers(&stored, &peers, &node_id));
        if peers.is_empty() {
            return Ok(table.notice("Nothing was written. Name the servers to keep with -keep."));
        }
        call.print(&table);
        if !self.yes && !confirm(call) {
            return Err(Failure::new("Nothing was written. Answer \"yes\", or pass -yes."));
        }
        let written = write_peers_file(&directory, &node_id, &peers).map_err(describe);
        written.context("Error writing peers.json")?;
        Ok(Report::text(format!(
            "Wrote {}. Start the server once every server that you keep has this file.",
            directory.join("raft/peers.json").display()
        )))
    }
}

/// Drops the prefix that suits only the start of an agent.
fn describe(error: raft::OpenError) -> String {
    match error {
        raft::OpenError::Recovery(cause) => cause,
        other => other.to_string(),
    }
}

fn confirm(call: &mut Invocation<'_>) -> bool {
    call.print_stderr(
        "The removed servers must never start with their data again. Type \"yes\" to continue.",
    );
    let mut answer = String::new();
    let input = call.environment.stdin.as_mut().take(MAX_ANSWER_BYTES);
    BufReader::new(input).read_line(&mut answer).is_ok() && answer.trim() == "yes"
}

fn select_peers(stored: &[(ServerInfo, bool)], keep: &[String]) -> Result<Vec<Peer>, String> {
    let peer = |choice: &String| {
        let (name, address) =
            choice.split_once('=').map_or((&**choice, None), |(a, b)| (a, Some(b)));
        let mut servers = stored.iter().map(|(server, _)| server);
        let is_match =
            |it: &&ServerInfo| *it.name == *name || it.node_id.eq_ignore_ascii_case(name);
        let server = servers.find(is_match).filter(|_| !name.is_empty()).ok_or_else(|| {
            format!("{name:?} is not in the Raft configuration; omit -keep to list the servers")
        })?;
        let address = address.unwrap_or(&server.address).to_owned();
        Ok(Peer { id: server.node_id.to_string(), address, non_voter: false })
    };
    keep.iter().map(peer).collect()
}

fn format_servers(stored: &[(ServerInfo, bool)], peers: &[Peer], local_id: &str) -> String {
    let heading = ["Node", "ID", "Address", "Voter", "Local", "Recovery"].map(str::to_owned);
    let rows = stored.iter().map(|(server, is_voter)| {
        let action = match peers.iter().find(|peer| *peer.id == *server.node_id) {
            _ if peers.is_empty() => "-".to_owned(),
            None => "remove".to_owned(),
            Some(peer) => format!("keep at {}", peer.address),
        };
        [
            server.name.to_string(),
            server.node_id.to_string(),
            server.address.clone(),
            is_voter.to_string(),
            (*server.node_id == *local_id).to_string(),
            action,
        ]
    });
    columns::table(std::iter::once(heading).chain(rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_servers_by_name_or_id() {
        let stored = [("a", true), ("b", false)].map(|(name, is_voter)| {
            let node_id = format!("id-{name}").into();
            let address = format!("{name}:8300");
            (ServerInfo { raft_id: 0, node_id, name: name.into(), address }, is_voter)
        });
        let peers = select_peers(&stored, &["a".into(), "ID-B=c:1".into()]).unwrap();
        let peers: Vec<_> = peers.iter().map(|it| (&*it.id, &*it.address, it.non_voter)).collect();
        assert_eq!(peers, [("id-a", "a:8300", false), ("id-b", "c:1", false)]);
        let error = select_peers(&stored, &["c".into()]).unwrap_err();
        assert!(error.starts_with("\"c\" is not in the Raft configuration"), "{error}");
    }
}
