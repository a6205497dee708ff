//! `consul operator raft recover`.

use std::{
    io::{BufRead, BufReader, Read},
    path::Path,
};

use raft::{
    ServerInfo,
    recovery::{
        Peer,
        skip::{self, LogStatus, Prepared},
        stored_configuration, write_peers_file,
    },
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
    skip_entry: Option<u64>,
    yes: bool,
}

impl Subcommand for RaftRecover {
    const PAGE: HelpPage = HelpPage {
        path: "operator raft recover",
        synopsis: "Recover a cluster that has lost its quorum, or that a log entry stops",
        usage: &[
            "-data-dir DIR [-keep SERVER[=IP:PORT]]... [-yes]",
            "-data-dir DIR -skip-entry INDEX [-yes]",
        ],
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
            "If the servers die while they apply the same log entry, stop all of them, and skip that \
             entry on the one with the newest log, and on no other. Its write is lost. That server \
             becomes the only voter. Move the `raft` directory of every other server elsewhere \
             before it starts.",
            "$ consul operator raft recover -data-dir /opt/consul -skip-entry 1234",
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
        set.optional_uint(
            &mut self.skip_entry,
            "skip-entry",
            "Index of a command in the Raft log to replace by a no-op. The original files are \
             saved in `raft/skipped`.",
        );
        set.switch(&mut self.yes, "yes", "Write without asking for confirmation.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.data_dir.is_empty() {
            return Err(Failure::new("Must specify -data-dir, the data_dir of the stopped server"));
        }
        if self.skip_entry.is_some() && !self.keep.is_empty() {
            return Err(Failure::new(
                "Cannot combine -skip-entry with -keep, because a skip keeps only this server; omit -keep",
            ));
        }
        let directory = call.environment.resolve_path(&self.data_dir);
        let id_file = directory.join("node-id");
        let node_id = std::fs::read_to_string(&id_file).map_err(|error| {
            let file = id_file.display();
            Failure::new(format!("Error reading {file}: {error}; pass the server's data_dir"))
        })?;
        let node_id = node_id.trim().to_ascii_lowercase();
        if let Some(index) = self.skip_entry {
            return self.skip(call, &directory, &node_id, index);
        }
        let stored = stored_configuration(&directory, &node_id).map_err(describe);
        let stored = stored.context("Error reading the Raft configuration")?;
        let peers = select_peers(&stored, &self.keep).map_err(Failure::new)?;
        let table = Report::text(format_servers(&stored, &peers, &node_id));
        if peers.is_empty() {
            let status = skip::log_status(&directory).map_err(describe);
            let lines = format_status(&status.context("Error reading the Raft log")?);
            let report = lines.into_iter().fold(table, Report::notice);
            return Ok(report.notice("Nothing was written. Name the servers to keep with -keep."));
        }
        call.print(&table);
        self.confirm(call, "The removed servers must never start with their data again.")?;
        let written = write_peers_file(&directory, &node_id, &peers).map_err(describe);
        written.context("Error writing peers.json")?;
        Ok(Report::text(format!(
            "Wrote {}. Start the server once every server that you keep has this file.",
            directory.join("raft/peers.json").display()
        )))
    }
}

impl RaftRecover {
    fn skip(
        &self,
        call: &mut Invocation<'_>,
        directory: &Path,
        node_id: &str,
        index: u64,
    ) -> Result<Report, Failure> {
        let prepared = skip::prepare(directory, node_id, index).map_err(describe);
        let skipped = match prepared.context("Error skipping the entry")? {
            Prepared::Done(skipped) => {
                call.print_stderr("Nothing was written, because the entry is already skipped.");
                skipped
            }
            Prepared::Pending(skip) => {
                let omitted = skip.omitted().into_iter().map(|it| format!("To omit: {it}"));
                let others = skip.others.iter().map(|it| format!("To reset: {it}"));
                call.print(&Report::lines(omitted.chain(others)));
                self.confirm(call, "Do this only on the server with the newest log, while all servers are stopped.")?;
                skip.commit().map_err(describe).context("Error skipping the entry")?
            }
        };
        let omitted = skipped.omitted.iter().map(|it| format!("Omitted {it}"));
        Ok(Report::lines(omitted.chain([
            format!("The original files are in {}.", skipped.originals.display()),
            "Start this server. Move the raft directory of every other server elsewhere before it starts.".to_owned(),
        ])))
    }

    fn confirm(&self, call: &mut Invocation<'_>, warning: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        call.print_stderr(&format!("{warning} Type \"yes\" to continue."));
        let mut answer = String::new();
        let input = call.environment.stdin.as_mut().take(MAX_ANSWER_BYTES);
        if BufReader::new(input).read_line(&mut answer).is_ok() && answer.trim() == "yes" {
            return Ok(());
        }
        Err(Failure::new("Nothing was written. Answer \"yes\", or pass -yes."))
    }
}

/// Drops the prefix that suits only the start of an agent.
fn describe(error: raft::OpenError) -> String {
    match error {
        raft::OpenError::Recovery(cause) => cause,
        other => other.to_string(),
    }
}

fn format_status(status: &LogStatus) -> Vec<String> {
    let LogStatus { last_term, last_index, snapshot_index, fatal_entries } = status;
    let mut lines = vec![format!("The log ends in term {last_term} at index {last_index}.")];
    lines.extend(snapshot_index.map(|it| format!("The snapshot includes the entries up to {it}.")));
    let fatal = fatal_entries.iter();
    lines.extend(fatal.map(|it| format!("This server has died repeatedly while applying {it}.")));
    lines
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
