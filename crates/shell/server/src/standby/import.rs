//! Decodes a cluster's first state, and forms the cluster from an import file or a restore.

use std::{
    fmt,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use futures_util::future::BoxFuture;
use migration::FENCE_LINK;
use model::{
    member::{MemberStatus, tag},
    standby::{IMPORT_FILE, ServerPhase, ServerReport},
    tenancy::DEFAULT,
};
use raft::rt;
use state::{Archive, ArchiveSource, Store, migration::former_servers};

use super::{Shared, Standby};
use crate::{
    Bootstrap, JoinOutcome, RestoreOptions, RpcError, archives::Restored, error::invalid_request,
};

/// A snapshot as the first state of a cluster. It has no effect until [`Standby::form`].
pub struct Imported {
    pub(super) store: Store,
    index: u64,
    /// Size of the uncompressed state in the archive.
    bytes: u64,
    /// The operator's token, which each voter has Consul authorize while Consul is running.
    pub token: model::Secret<String>,
    /// Notes for the operator, one line each.
    pub warnings: Vec<String>,
    /// The warnings that mean lost data or a replaced CA.
    pub losses: Vec<String>,
    pub replaces_ca: bool,
}

impl Imported {
    /// Returns the snapshot's index.
    pub const fn index(&self) -> u64 {
        self.index
    }
}

impl fmt::Debug for Imported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Imported").field("index", &self.index).finish_non_exhaustive()
    }
}

struct ImportFile(PathBuf);

impl ArchiveSource for ImportFile {
    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(File::open(&self.0)?))
    }
}

/// Returns the index of the import file, or `None` if there is no such file. An unusable file
/// yields 0; its defect is reported later, by the import.
pub(super) fn file_index(data_dir: &Path) -> Option<u64> {
    let path = Some(data_dir.join(IMPORT_FILE)).filter(|path| path.exists())?;
    let meta = File::open(path).ok().and_then(|mut file| Archive::verify(&mut file).ok());
    Some(meta.map_or(0, |meta| meta.index))
}

impl Standby {
    /// Decodes a snapshot archive in memory.
    pub fn import(&self, archive: Vec<u8>) -> BoxFuture<'_, Result<Imported, RpcError>> {
        Box::pin(self.0.decode(Box::new(archive), RestoreOptions::for_cutover()))
    }

    /// Checks that the disk has space for the imported state. Without this check, a full disk would
    /// be noticed only while forming the cluster, after the fence has stopped Consul's writes.
    pub fn check_space(&self, imported: &Imported) -> BoxFuture<'_, Result<(), RpcError>> {
        let bytes = imported.bytes;
        Box::pin(self.0.on_disk(move |directories| directories.check_space(bytes)))
    }

    /// Serves `consul snapshot restore` on a standby. The caller must be authorized.
    pub(crate) async fn restore(
        &self,
        archive: Box<dyn ArchiveSource + Send>,
        options: RestoreOptions,
    ) -> Result<Restored, RpcError> {
        let failed = |error| invalid_request(format!("nothing was restored: {error}"));
        let imported = self.0.decode(archive, options).await.map_err(failed)?;
        let voters = self.0.find_voters(&imported).await.map_err(failed)?;
        let warnings = imported.warnings.clone();
        self.form(imported, voters).await?;
        let deadline = rt::now() + 4 * self.0.replica.options().rpc_hold_timeout;
        rt::timeout_at(deadline, self.serving()).await.map_err(|_| {
            RpcError::OutcomeUnknown(
                "the snapshot is stored, but no leader is elected yet; check the servers".into(),
            )
        })?;
        Ok(Restored { index: self.0.replica.store().index(), warnings })
    }
}

impl Shared {
    async fn decode(
        &self,
        source: Box<dyn ArchiveSource + Send>,
        options: RestoreOptions,
    ) -> Result<Imported, RpcError> {
        let identity = self.replica.consensus().identity();
        let now = self.replica.consensus().log_time();
        let decoded = rt::run_blocking(move || {
            let archive = Archive::open_for_restore(source).map_err(invalid_request)?;
            let (index, bytes) = (archive.meta().index, archive.meta().size);
            let state::Restored { mut store, warnings, losses, replaces_ca } =
                options.read(&archive).map_err(invalid_request)?;
            let own_row = store.agent_node(DEFAULT, &identity.server.name);
            // Remove the former servers' catalog rows, unless the servers are replaced in place. In
            // that case the rows, and the addresses that peers know, stay valid.
            if own_row.is_none_or(|row| row.node.id != identity.server.node_id) {
                state::restore::replace_servers(&mut store, Vec::new());
            }
            let (version, grace) = (identity.max_apply_version, options.node_grace_millis());
            let store = state::migration::first_state(store, version, now, grace)?;
            let token = model::Secret::default();
            Ok(Imported { store, index, bytes, token, warnings, losses, replaces_ca })
        });
        decoded.await.map_err(|error| RpcError::internal(&error))?
    }

    /// Forms the cluster if this server has the latest import file.
    pub(super) async fn import_file(&self, reports: &[ServerReport]) -> Result<(), RpcError> {
        let options = self.replica.options();
        let is_chosen = |reports: &[ServerReport]| {
            let holders = reports.iter().filter_map(|it| Some((it.import_index?, &it.node_id)));
            holders.max().is_some_and(|(_, node_id)| *node_id == options.node_id)
        };
        let Some(data_dir) = options.data_dir.as_ref().filter(|_| is_chosen(reports)) else {
            return Ok(());
        };
        let failed = |error| RpcError::Conflict(format!("{IMPORT_FILE} is not imported: {error}"));
        let file = data_dir.join(IMPORT_FILE);
        if !self.on_disk(|it| it.0.join(IMPORT_FILE).try_exists()).await? {
            self.facts.lock().import_index = None;
            return Ok(());
        }
        let minimum = self.facts.lock().import_minimum;
        self.check_servers(reports, minimum).map_err(failed)?;
        self.check_file_is_current(reports).await.map_err(failed)?;
        let file = Box::new(ImportFile(file));
        let imported = self.decode(file, RestoreOptions::default()).await.map_err(failed)?;
        let voters = self.find_voters(&imported).await.map_err(failed)?;
        self.check_file_is_current(&voters).await.map_err(failed)?;
        if is_chosen(&voters) { self.form(imported, &voters).await } else { Ok(()) }
    }

    /// Rejects an import file that an abandoned attempt has left behind.
    async fn check_file_is_current(&self, reports: &[ServerReport]) -> Result<(), RpcError> {
        if let Some(coordinator) = reports.iter().find(|it| it.cutover.is_prepared) {
            return Err(RpcError::Conflict(format!(
                "it may lack writes, because server {:?} is prepared for a cutover; delete the \
                 file, or restart that server to import it regardless",
                coordinator.name
            )));
        }
        if self.on_disk(|it| Ok(it.is_fence_lifted())).await? {
            return Err(RpcError::Conflict(format!(
                "it may lack writes, because the file that stopped Consul's writes is gone; delete \
                 {FENCE_LINK} only if Consul has not run without that file"
            )));
        }
        Ok(())
    }

    /// Returns all servers, after a search for a cluster that is still running.
    async fn find_voters(&self, imported: &Imported) -> Result<Vec<ServerReport>, RpcError> {
        let options = self.replica.options();
        if let JoinOutcome::Rejected(cause) = options.links.gossip.search().await {
            return Err(RpcError::Conflict(format!("a running agent refuses this one: {cause}")));
        }
        // Require a majority of the former servers, so that the absent ones are too few to run
        // Consul.
        let is_in_place = self.phase() != ServerPhase::Joining;
        let needs_majority = is_in_place || options.bootstrap == Bootstrap::Join;
        let former = if needs_majority { former_servers(&imported.store).len() } else { 0 };
        let (mut reports, members) = (self.survey().await, self.members());
        self.facts.lock().import_minimum = former / 2 + 1;
        self.check_servers(&reports, former / 2 + 1)?;
        reports.retain(|it| {
            it.node_id == options.node_id
                || members.get(&it.name).is_none_or(|it| it.tag(tag::READ_REPLICA).is_none())
        });
        Ok(reports)
    }

    fn check_servers(&self, reports: &[ServerReport], minimum: usize) -> Result<(), RpcError> {
        let expected = match self.replica.options().bootstrap {
            Bootstrap::Expect(servers) => minimum.max(servers as usize),
            Bootstrap::Alone | Bootstrap::Join => minimum,
        };
        let (members, others) = (self.members(), self.other_servers());
        let mut alive = members.values().filter(|it| it.status == MemberStatus::Alive);
        let silent = others.iter().find(|it| reports.iter().all(|report| report.name != it.name));
        let obstacle = if let Some(consul) = alive.find(|it| it.is_consul_server()) {
            format!(
                "the Consul server {:?} is alive; stop all Consul servers, or use `consul migrate run` without an {IMPORT_FILE}",
                consul.name
            )
        } else if let Some(other) = reports.iter().find(|it| it.has_log) {
            format!("server {:?} already has a cluster; restore snapshots there", other.name)
        } else if let Some(other) = silent {
            format!("server {:?} does not respond; start it, or use force-leave", other.name)
        } else if reports.len() < expected {
            format!("{} of {expected} servers are running; start the others", reports.len())
        } else {
            return Ok(());
        };
        Err(RpcError::Conflict(obstacle))
    }
}
