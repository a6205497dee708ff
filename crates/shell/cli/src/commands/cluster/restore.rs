//! The step of `consul cluster init -restore` that gives a new cluster the data of a backup.
//!
//! `init` first creates an empty cluster with its own management token, gossip key and agent CA,
//! which the restore keeps. The server decides whether the restore has already happened, because
//! the command can be killed before it sees the response.

use std::{fs::File, io::Seek};

use state::{ArchiveMeta, Store, restore::ALREADY_RESTORED_NOTICE};
use syntax::shell::quoted;
use troubleshoot::report::{Code, Finding};

use crate::client::{Client, Upload};
use crate::commands::snapshot::source;
use crate::environment::Environment;
use crate::outcome::Outcome;
use crate::report::{Failure, ResultExt};

/// A verified backup.
pub(super) struct Backup {
    path: String,
    file: File,
    size: u64,
    meta: ArchiveMeta,
    datacenter: Option<String>,
    /// The number of objects of each kind, by which the operator recognizes the backup.
    counts: [(&'static str, usize); 4],
    /// `true` if the backup has no more than `init` itself creates.
    is_empty: bool,
    /// For each peer that dials this cluster, the command that generates its new token.
    peering_commands: Vec<String>,
}

impl Backup {
    /// Decodes the whole file, so that an unusable one is rejected before anything is written.
    pub(super) fn open(environment: &Environment, path: &str) -> Result<Self, Failure> {
        let (file, Some(size)) = source::open(environment, path)? else {
            return Err(Failure::new("-restore needs a regular file; save the backup to one"));
        };
        let unusable = |error: state::ArchiveError| {
            Failure::new(format!("Cannot restore {path}: {error}; choose another backup"))
        };
        let packed = Box::new(source::SnapshotFile::new(environment, path)?);
        let archive = state::Archive::open_for_restore(packed).map_err(unusable)?;
        let store = archive.to_store().map_err(unusable)?.store;
        let usage = store.usage();
        Ok(Self {
            is_empty: usage.kv_entries + usage.billable_service_instances + usage.peerings == 0
                && usage.config_entries.keys().all(|kind| *kind == "mesh"),
            counts: [
                ("keys", usage.kv_entries),
                ("service instances", usage.billable_service_instances),
                ("config entries", usage.config_entries.values().sum()),
                ("peerings", usage.peerings),
            ],
            path: path.to_owned(),
            file,
            size,
            meta: archive.meta().clone(),
            datacenter: state::restore_report::datacenter(&store),
            peering_commands: peering_commands(&store),
        })
    }

    pub(super) fn id(&self) -> &str {
        &self.meta.id
    }

    /// Returns the datacenter of the new cluster. `flag` is empty if `-datacenter` was not given.
    pub(super) fn datacenter(&self, flag: &str) -> Result<String, Failure> {
        match &self.datacenter {
            Some(name) if flag.is_empty() || flag.eq_ignore_ascii_case(name) => Ok(name.clone()),
            Some(name) => Err(Failure::new(format!(
                "The backup is of datacenter {name:?}, which its ACL tokens and peers refer to; \
                 omit -datacenter"
            ))),
            None if flag.is_empty() => {
                Err(Failure::new("The backup does not name its datacenter; add -datacenter"))
            }
            None => Ok(flag.to_owned()),
        }
    }

    pub(super) fn plan(&self, out: &mut Outcome) {
        self.step(out, true);
    }

    fn step(&self, out: &mut Outcome, is_needed: bool) -> bool {
        if self.is_empty {
            let summary = "the backup has no keys, services, config entries or peerings";
            out.finding(Finding::new(Code::SetupBackupEmpty, summary).fix(
                "A cluster saves its first backup when it is created. Use a later one if you have \
                 it; `consul snapshot restore FILE` replaces the data of a running cluster.",
            ));
        }
        let time = self.meta.saved_at().map(|at| format!(" of {at}"));
        let counts = self.counts.map(|(kind, count)| format!("{kind}: {count}")).join(", ");
        out.step(is_needed, format!("Restore {}{} ({counts})", self.path, time.unwrap_or_default()))
    }

    /// Restores the backup, unless the cluster has already restored one.
    pub(super) async fn restore(
        &self,
        environment: &Environment,
        client: &Client,
        out: &mut Outcome,
    ) -> Result<(), Failure> {
        let file = (&self.file).rewind().and_then(|()| self.file.try_clone());
        let upload = Upload {
            file: file.context("Error reading the backup")?,
            remaining: Some(self.size),
            progress: environment.console.terminal.start("Uploading backup", Some(self.size)),
            done_message: "The server is restoring the backup",
        };
        let request = client.put("/v1/snapshot").query("once", "true").upload(upload);
        let response = request.send_ok().await.map_err(|error| {
            Failure::new(format!("Error restoring the backup: {error}; run this command again"))
        })?;
        let body = String::from_utf8_lossy(&response.body);
        if self.step(out, body.trim_end() != ALREADY_RESTORED_NOTICE) {
            let finding =
                Finding::new(Code::SetupRestored, "The cluster has the data of the backup");
            out.finding(body.lines().fold(finding, Finding::evidence));
        }
        for command in &self.peering_commands {
            let summary = "If the servers' addresses have changed, run consul peering establish \
                at the peer again, with the token from";
            out.next(summary, command);
        }
        Ok(())
    }
}

/// Checks that a repeated `init` names the same backup as its first run, whose ID is `saved`.
pub(super) fn check_repeat(
    saved: Option<&str>,
    given: Option<&Backup>,
    is_complete: bool,
) -> Result<(), Failure> {
    match (saved, given) {
        (_, Some(backup)) if saved != Some(backup.id()) => Err(Failure::new(format!(
            "This host already has a cluster that was not created from this backup; repeat its \
             first `consul cluster init`, and then replace its data with `consul snapshot \
             restore {}`",
            quoted(&backup.path)
        ))),
        (Some(_), None) if !is_complete => Err(Failure::new(
            "An earlier run began to restore a backup; add -restore with the same file",
        )),
        _ => Ok(()),
    }
}

fn peering_commands(store: &Store) -> Vec<String> {
    let rows = store.all_peerings();
    let accepted = rows.iter().filter(|row| !row.is_dialer() && row.peering.state.is_live());
    let commands = accepted.map(|row| {
        let command = format!("consul peering generate-token -name {}", quoted(&row.peering.name));
        command + &troubleshoot::commands::tenancy_flag("partition", &row.peering.partition)
    });
    commands.collect()
}
