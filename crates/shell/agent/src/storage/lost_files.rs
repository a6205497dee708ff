//! Rewrites the small files of the data directory that another program has deleted or replaced, and
//! reports those that it cannot rewrite. `raft` does the same for the log and the snapshots.
//!
//! Every file that the agent writes is in the [`DataDir`]'s mirror. [`LostFiles::new`] adds those
//! that it has only read.
//!
//! Operators delete or replace some files on purpose, and then restart the agent: to install a
//! gossip key, or to revoke a token. The loss of such a file alone is therefore only reported.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use config::{AgentConfig, TlsAuthority};
use durable_file::mirror::{self, Coverage, Damage, Loss};
use failures::Failure;
use model::{
    agent_ca::{self, CA_FILE, SERVER_FILE},
    join::SIDECARS_DIRECTORY,
};

use super::data_dir::DataDir;

/// The record of `cluster init` and `join`.
pub(crate) const SETUP_RECORD: &str = "cluster-setup.json";

/// Maximum number of files that are reported at a time. One directory can have thousands.
const MAX_REPORTED: usize = 16;

/// The files that any agent may have read at its start.
const READ_AT_START: [&str; 15] = [
    "cluster.json",
    "datacenter",
    "node-id",
    "node-partitions",
    "raft-voters.json",
    "raft/cluster-secret",
    "raft/snapshot-diverged.json",
    "raft/snapshot-unconfirmed",
    "registered-tags.json",
    "registered-tenancies.json",
    "serf/managed.json",
    "serf/members.json",
    "server_metadata.json",
    "xds-key",
    "xds-readers.json",
];

/// The programs that may change a file while the agent runs. Only the agent counts as its writer if
/// the whole directory was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writer {
    Agent,
    /// The agent, in the directory that `raft` creates and a migration exchanges.
    Raft,
    /// Also the operator, who replaces the file, and may delete it if `deletes` is set.
    Operator {
        deletes: bool,
    },
    /// The set-up commands, in the same way.
    Setup {
        deletes: bool,
    },
}

impl Writer {
    /// Classifies a path that is relative to the data directory.
    fn of(path: &Path) -> Self {
        let path = path.to_str().unwrap_or_default();
        match path.split_once('/').unwrap_or((path, "")) {
            ("raft", _) => Self::Raft,
            (agent_ca::DIRECTORY, _) => Self::Operator { deletes: false },
            ("node-id" | "cluster.json" | "datacenter" | "auto-config.json", _)
            | ("acl-tokens.json" | "xds-key" | "xds-readers.json", _)
            | ("serf", "local.keyring" | "remote.keyring") => Self::Operator { deletes: true },
            // The nested directories are never deleted on purpose, and registrations need them.
            ("services" | "checks", "namespaces" | "state/namespaces") => Self::Agent,
            ("services" | "checks", _) => Self::Operator { deletes: true },
            (SETUP_RECORD, _)
            | ("gateway", "token")
            | ("https", "server.pem" | "certificate.pem") => Self::Setup { deletes: false },
            ("gateway" | "https" | SIDECARS_DIRECTORY, _) => Self::Setup { deletes: true },
            _ => Self::Agent,
        }
    }
}

/// A locked data directory, and the results of its last check.
#[derive(Debug)]
pub(crate) struct LostFiles {
    directory: DataDir,
    /// `true` from the loss of the lock file, which shows that the whole directory was cleared or
    /// replaced, until all files are back.
    is_cleared: bool,
    /// The problems that were logged and still exist.
    reported: BTreeSet<String>,
}

impl LostFiles {
    /// Call this once the agent has opened its files. Blocks on file I/O.
    pub(crate) fn new(directory: DataDir, config: &AgentConfig) -> Self {
        let mut paths = Vec::from(READ_AT_START.map(PathBuf::from));
        // Secrets that the agent does not use stay deleted.
        if config.agent_tokens.persist {
            paths.extend(["acl-tokens.json", "former-tokens.json"].map(PathBuf::from));
        }
        if !config.gossip_keys.in_memory {
            paths.extend(["serf/local.keyring", "serf/remote.keyring"].map(PathBuf::from));
        }
        if config.agent_ca.is_some() {
            paths.extend([CA_FILE, SERVER_FILE].map(|it| Path::new(agent_ca::DIRECTORY).join(it)));
        }
        if config.auto_config.client.is_some() {
            paths.push("auto-config.json".into());
        }
        paths.iter().for_each(|path| mirror::adopt(&directory.path().join(path)));
        adopt_setup_files(directory.path());
        Self { directory, is_cleared: false, reported: BTreeSet::new() }
    }

    /// Rewrites or reports the lost files. Blocks on file I/O.
    pub(crate) fn check(&mut self, config: &AgentConfig, coverage: Coverage) {
        let mut problems = match self.directory.renew_lock() {
            Ok(was_lost) => {
                self.is_cleared |= was_lost;
                self.rewrite(coverage)
            }
            // The files may now be those of another agent.
            Err(error) => {
                BTreeSet::from([format!("the data directory was deleted or replaced: {error}")])
            }
        };
        self.is_cleared &= !problems.is_empty();
        problems.extend(missing_tls_files(config));
        let problems = BTreeSet::from_iter(problems.into_iter().take(MAX_REPORTED));
        for problem in self.reported.difference(&problems) {
            Failure::LostFile.clear(problem);
        }
        for problem in problems.difference(&self.reported) {
            failures::raise!(error, Failure::LostFile, problem, "{problem}");
        }
        self.reported = problems;
    }

    /// Returns a description of each file that stays lost.
    fn rewrite(&self, coverage: Coverage) -> BTreeSet<String> {
        let root = self.directory.path();
        let writer = |path: &Path| Writer::of(path.strip_prefix(root).unwrap_or(path));
        let is_consul = || root.join("raft/peers.info").exists();
        let may_rewrite = |path: &Path, damage| match writer(path) {
            Writer::Agent => true,
            Writer::Raft => root.join("raft/raft.db").exists() && !is_consul(),
            _ if self.is_cleared => true,
            Writer::Operator { .. } if damage == Damage::DeletedWithDirectory => true,
            Writer::Operator { deletes } | Writer::Setup { deletes } => {
                !deletes && damage != Damage::Replaced
            }
        };
        // A sample could miss a file that is known to be lost.
        let coverage =
            if self.is_cleared || !self.reported.is_empty() { Coverage::All } else { coverage };
        let mut problems = BTreeSet::new();
        let mut rewritten_paths = Vec::new();
        for Loss { path, damage, rewritten } in self.directory.mirror.check(coverage, &may_rewrite)
        {
            let verb = if damage == Damage::Replaced { "replaced" } else { "deleted" };
            let cause = match (rewritten, writer(&path)) {
                (Some(Ok(())), _) => {
                    rewritten_paths.push(path);
                    continue;
                }
                (Some(Err(error)), _) => format!("cannot be rewritten: {error}"),
                (None, Writer::Operator { .. }) => {
                    "the next start would not have its content".to_owned()
                }
                // `raft` reports it if the directory does not return.
                (None, Writer::Raft) if !is_consul() => continue,
                (None, _) => {
                    self.directory.mirror.forget(&path);
                    continue;
                }
            };
            problems.insert(format!("{} was {verb}, and {cause}", path.display()));
        }
        if let Some(first) = rewritten_paths.first() {
            failures::notice!(
                warn,
                first = %first.display(),
                count = rewritten_paths.len(),
                "rewrote deleted or replaced files from memory; stop the agent before you change data_dir"
            );
        }
        adopt_setup_files(root);
        problems
    }
}

/// Mirrors the files that the set-up commands have added.
fn adopt_setup_files(root: &Path) {
    let list = |directory: PathBuf| {
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path())
    };
    let directories = ["gateway", "https"].map(|name| root.join(name));
    let directories = directories.into_iter().chain(list(root.join(SIDECARS_DIRECTORY)));
    directories.flat_map(list).chain([root.join(SETUP_RECORD)]).for_each(|it| mirror::adopt(&it));
}

/// Describes the configured certificate files that are gone. They are the operator's to replace.
fn missing_tls_files(config: &AgentConfig) -> Vec<String> {
    let mut files = Vec::new();
    for section in [&config.tls.https, &config.tls.grpc, &config.tls.internal_rpc] {
        files.extend(section.identity.iter().flat_map(|pair| [&pair.certificate, &pair.key]));
        if let Some(TlsAuthority::File(file) | TlsAuthority::Directory(file)) = &section.authority {
            files.push(file);
        }
    }
    files.retain(|file| matches!(file.path.try_exists(), Ok(false)));
    let describe = |file: &config::TlsFile| {
        format!(
            "{} is missing, so the next start or reload fails on {}",
            file.path.display(),
            file.key
        )
    };
    files.into_iter().map(describe).collect()
}
