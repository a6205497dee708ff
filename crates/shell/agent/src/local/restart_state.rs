//! The part of the registry's runtime state that traffic depends on, saved for a restart.
//!
//! Restored checks would begin critical. Services and proxies keep running while their agent
//! restarts, so that would take working instances away from their callers. Checks therefore keep
//! their status over a short restart, and run at once.

use std::{collections::BTreeMap, fs, io, path::Path, time::Duration};

use checks::Outcome;
use model::{
    CheckStatus, StoredStatus, Str,
    agent::{CheckDefinition, CheckKind, ScopedId},
    catalog::ExposePath,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Local,
    proxies::is_proxy,
    registry::{Exposure, Registry},
    registry_files::replace_unsynced,
    report::unix_now,
    shared::Disk,
};

const FILE_NAME: &str = "mesh-state.json";
/// Maximum age of the file at which check statuses are restored, in seconds.
const MAX_AGE_SECONDS: i64 = 120;
/// Interval at which an unchanged file is rewritten, so that its age is that of the agent's stop.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum time between two writes.
const WRITE_PAUSE: Duration = Duration::from_millis(200);

/// A namespace and an ID.
type Id = (Str, Str);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct RestartState {
    /// Checks that are not critical, with their status.
    statuses: Vec<(Id, StoredStatus)>,
    /// Checks that have had no result since an earlier restart, with its time in Unix seconds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unconfirmed: Vec<(Id, i64)>,
    /// Proxies with the status and output of their configuration check. A proxy stays broken for
    /// any length of time, so these do not expire.
    problems: Vec<(Id, StoredStatus, Str)>,
    /// Proxies with the fingerprint of their token, which may be revoked while the agent is down.
    tokens: Vec<(Id, Str)>,
    /// Checks with their proxy, its host, and the path on which it is already listening.
    exposed: Vec<(Id, Id, Str, ExposePath)>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct File {
    /// In Unix seconds.
    saved_at: i64,
    state: RestartState,
}

/// Returns `true` if a check may keep a status that is unconfirmed `since` then. Without a limit,
/// an agent that restarts in a loop would keep a failed instance passing.
pub(super) fn may_keep_status(definition: &CheckDefinition, since: i64) -> bool {
    let ttl = definition.ttl.to_std().unwrap_or_default().as_secs();
    let max_age = i64::try_from(ttl).unwrap_or(i64::MAX).max(MAX_AGE_SECONDS);
    definition.kind() != Some(CheckKind::Alias) && unix_now().saturating_sub(since) <= max_age
}

fn to_id(id: &ScopedId) -> Id {
    (id.namespace.clone(), id.id.clone())
}

fn from_id((namespace, id): Id) -> ScopedId {
    ScopedId { namespace, id }
}

impl RestartState {
    /// Reads the file, if there is a valid one. `now` is in Unix seconds.
    pub(super) fn load(data_dir: &Path, now: i64) -> Self {
        let path = data_dir.join(FILE_NAME);
        let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<File>(&bytes)?));
        match read {
            Ok(File { saved_at, mut state }) => {
                if !(0..=MAX_AGE_SECONDS).contains(&now.saturating_sub(saved_at)) {
                    state.statuses.clear();
                }
                return state;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%error, file = %path.display(), "ignoring unreadable file; checks begin critical");
            }
        }
        Self::default()
    }

    /// Hands the state to the registry, which applies it as services and checks are registered.
    pub(super) fn restore(self, state: &mut Registry, disk: &mut Disk) {
        let is_known = |(_, status): &(Id, StoredStatus)| status.known().is_some();
        let statuses = self.statuses.into_iter().filter(is_known);
        let unconfirmed = BTreeMap::from_iter(self.unconfirmed);
        let with_time = |(check, status): (Id, StoredStatus)| {
            let since = unconfirmed.get(&check).copied().unwrap_or_else(unix_now);
            (from_id(check), (status, since))
        };
        disk.last_statuses = statuses.map(with_time).collect();
        let problem = |(proxy, status, output): (Id, StoredStatus, Str)| {
            let status = status.known()?;
            Some((from_id(proxy), Outcome { status, output: output.to_string() }))
        };
        disk.proxy_problems = self.problems.into_iter().filter_map(problem).collect();
        let exposure = |(check, proxy, host, path): (Id, Id, Str, ExposePath)| {
            (from_id(check), Exposure { proxy: from_id(proxy), host, path })
        };
        state.exposed = self.exposed.into_iter().map(exposure).collect();
        state.proxy_tokens =
            self.tokens.into_iter().map(|(proxy, token)| (from_id(proxy), token)).collect();
        state.is_restoring = !state.exposed.is_empty();
    }

    fn capture(state: &Registry) -> Self {
        let mut this = Self::default();
        for (id, _) in state.services.iter().filter(|(_, entry)| is_proxy(&entry.row)) {
            this.tokens.extend(state.proxy_tokens.get(id).map(|token| (to_id(id), token.clone())));
            if let Some(check) = state.problem_check(id) {
                this.problems.push((to_id(id), check.row.status.clone(), check.row.output.clone()));
            }
        }
        for (id, entry) in &state.checks {
            if entry.definition.is_some() && entry.row.status != CheckStatus::Critical {
                this.statuses.push((to_id(id), entry.row.status.clone()));
                this.unconfirmed.extend(entry.unconfirmed_since.map(|since| (to_id(id), since)));
            }
        }
        let exposed = state.exposed.iter().map(|(check, Exposure { proxy, host, path })| {
            (to_id(check), to_id(proxy), host.clone(), path.clone())
        });
        this.exposed = exposed.collect();
        this
    }

    fn write(self, data_dir: &Path) -> Result<(), String> {
        let path = data_dir.join(FILE_NAME);
        if self == Self::default() {
            let is_missing = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
            let error = fs::remove_file(path).err().filter(|error| !is_missing(error));
            return error.map_or(Ok(()), |error| Err(error.to_string()));
        }
        let bytes = serde_json::to_vec(&File { saved_at: unix_now(), state: self });
        let bytes = bytes.map_err(|error| error.to_string())?;
        replace_unsynced(&path, &bytes).map_err(|error| error.to_string())
    }
}

impl Local {
    /// Applies what remains of the saved state, once the services from files are registered.
    pub(super) async fn finish_restoring(&self) {
        // The change fails only during shutdown.
        let _ = self
            .run_change(|shared, disk| {
                disk.last_statuses.clear();
                let change_time = shared.change_time();
                shared.with_registry(|state| {
                    for (proxy, problem) in std::mem::take(&mut disk.proxy_problems) {
                        state.set_proxy_problem(&proxy, Some(problem), change_time);
                    }
                    state.is_restoring = false;
                    state.update_exposed_checks(&shared.settings);
                });
                Ok(())
            })
            .await;
    }

    /// Keeps the file current, so that it also serves after a crash. Never returns.
    pub(super) async fn keep_restart_state_saved(&self) {
        if self.shared.settings.data_dir.is_none() {
            return std::future::pending().await;
        }
        let mut changes = self.subscribe();
        let mut saved = None;
        let mut refresh_at = Instant::now();
        let mut is_failing = false;
        loop {
            changes.mark_unchanged();
            let state = self.shared.with_registry(|state| RestartState::capture(state));
            let needs_refresh = Instant::now() >= refresh_at && state != RestartState::default();
            if saved.as_ref() != Some(&state) || needs_refresh {
                let result = self.write_restart_state(state.clone()).await;
                if let (Err(error), false) = (&result, is_failing) {
                    tracing::warn!(%error, "failed to save the status of checks; after a restart they may begin with an outdated status");
                }
                (saved, is_failing) = (Some(state), result.is_err());
                refresh_at = Instant::now() + REFRESH_INTERVAL / 2;
            }
            sleep(WRITE_PAUSE).await;
            drop(timeout(REFRESH_INTERVAL, changes.changed()).await);
        }
    }

    /// Saves the state a last time, when the agent stops.
    pub(super) async fn save_restart_state(&self) {
        let state = self.shared.with_registry(|state| RestartState::capture(state));
        if let Err(error) = self.write_restart_state(state).await {
            tracing::warn!(%error, "failed to save the status of checks");
        }
    }

    async fn write_restart_state(&self, state: RestartState) -> Result<(), String> {
        let Some(data_dir) = self.shared.settings.data_dir.clone() else { return Ok(()) };
        let written = self.run_change(move |_, _| Ok(state.write(&data_dir))).await;
        written.unwrap_or_else(|error| Err(error.to_string()))
    }
}
