//! The part of the registry's runtime state that traffic depends on, saved for a restart.
//!
//! Restored checks would begin critical. Services and proxies keep running while their agent
//! restarts, so that would take working instances away from their callers. Checks therefore keep
//! their status over a short restart, and run at once.
//!
//! The file holds the whole state as one JSON value, followed by a line for each later batch of
//! results and new checks, so that saving one costs the same for any number of checks.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    path::Path,
    time::Duration,
};

use checks::Outcome;
use failures::Failure;
use model::{
    CheckStatus, StoredStatus, Str,
    agent::{CheckDefinition, CheckKind, ScopedId},
    catalog::ExposePath,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{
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
/// Interval at which the whole file is rewritten. That keeps its timestamp close to the time at
/// which the agent stops, and bounds the number of appended lines.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum time between two writes.
const WRITE_PAUSE: Duration = Duration::from_millis(200);

/// A namespace and an ID.
type Id = (Str, Str);
/// Checks with the status of their latest result.
type Results = Vec<(Id, StoredStatus)>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct RestartState {
    /// Checks that are not critical, with their status.
    statuses: Vec<(Id, StoredStatus)>,
    /// Checks that have had no result since an earlier restart, with the time of that restart in
    /// Unix seconds.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unconfirmed: Vec<(Id, i64)>,
    /// Proxies with the status and output of their configuration check. Unlike `statuses`, these do
    /// not expire, because a proxy can stay broken for any length of time.
    problems: Vec<(Id, StoredStatus, Str)>,
    /// Proxies with the fingerprint of the token that last received their configuration, so that
    /// the agent recognizes that token even if it is revoked while the agent is down.
    tokens: Vec<(Id, Str)>,
    /// Exposed checks, each with its ID, its proxy's ID, and the host and path at which that proxy
    /// already listens for it.
    exposed: Vec<(Id, Id, Str, ExposePath)>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct File {
    /// Time at which the state was written, in Unix seconds.
    saved_at: i64,
    state: RestartState,
}

impl File {
    /// Decodes the state and applies the appended results.
    fn decode(bytes: &[u8]) -> serde_json::Result<Self> {
        let mut values = serde_json::Deserializer::from_slice(bytes);
        let Self { saved_at, mut state } = Self::deserialize(&mut values)?;
        let mut statuses = BTreeMap::from_iter(state.statuses);
        let mut unconfirmed = BTreeMap::from_iter(state.unconfirmed);
        for results in values.into_iter::<Results>() {
            let Ok(results) = results else {
                // Discard all statuses, because the damaged line may have held the failure of any
                // check.
                tracing::warn!("{FILE_NAME} is incomplete; checks begin critical");
                statuses.clear();
                break;
            };
            for (check, status) in results {
                unconfirmed.remove(&check);
                statuses.insert(check, status);
            }
        }
        statuses.retain(|_, status| *status != CheckStatus::Critical);
        state.statuses = statuses.into_iter().collect();
        state.unconfirmed = unconfirmed.into_iter().collect();
        Ok(Self { saved_at, state })
    }

    /// Appends a line of results. Fails if there is no file.
    fn append(data_dir: &Path, results: &Results) -> io::Result<()> {
        let mut line = vec![b'\n'];
        serde_json::to_writer(&mut line, results)?;
        fs::OpenOptions::new().append(true).open(data_dir.join(FILE_NAME))?.write_all(&line)
    }
}

/// The writer's knowledge of the file.
#[derive(Default)]
struct Saved {
    /// Registration version of the state in the file; `None` unless the last write succeeded.
    registration_version: Option<u64>,
    /// The file's content, unless results have been appended to it.
    state: Option<RestartState>,
    /// The part of the file's content that appended results cannot change.
    proxies: RestartState,
    is_failing: bool,
}

impl Saved {
    /// Brings the file up to date, by appending to it if only statuses have changed or been added.
    async fn update(&mut self, local: &Local, needs_refresh: bool) {
        if !needs_refresh && self.append_results(local).await {
            return;
        }
        let (version, state) = local.shared.with_registry(|state| {
            state.unsaved_statuses.clear();
            state.has_unsaved_removal = false;
            self.proxies = RestartState::capture_proxies(state);
            (state.registration_version(), RestartState::capture(state))
        });
        let is_current = !self.is_failing && self.state.as_ref() == Some(&state);
        if !is_current || needs_refresh && state != RestartState::default() {
            let result = local.write_restart_state(state.clone()).await;
            if let (Err(error), false) = (&result, self.is_failing) {
                failures::raise!(warn, Failure::Storage, "checks", %error, "failed to save the status of checks; after a restart they may begin with an outdated status");
            }
            if self.is_failing && result.is_ok() {
                Failure::Storage.clear("checks");
            }
            self.state = Some(state);
            self.is_failing = result.is_err();
        }
        self.registration_version = (!self.is_failing).then_some(version);
    }

    /// Returns `false` if the whole file must be written.
    async fn append_results(&mut self, local: &Local) -> bool {
        let results = local.shared.with_registry(|state| {
            let version = state.registration_version();
            let has_same_proxies = self.registration_version.replace(version)? == version
                || self.proxies == RestartState::capture_proxies(state);
            if has_same_proxies && !state.has_unsaved_removal { take_results(state) } else { None }
        });
        let Some((results, data_dir)) = results.zip(local.shared.settings.data_dir.clone()) else {
            return false;
        };
        if results.is_empty() {
            return true;
        }
        self.state = None;
        let appended = local.run_change(move |_, _| Ok(File::append(&data_dir, &results))).await;
        matches!(appended, Ok(Ok(())))
    }
}

/// Takes the results that have yet to be saved. Returns `None` if one is unconfirmed, which an
/// appended line cannot express.
fn take_results(state: &mut Registry) -> Option<Results> {
    let unsaved = std::mem::take(&mut state.unsaved_statuses);
    let result = |id: &ScopedId| {
        let entry = state.checks.get(id).filter(|entry| entry.unconfirmed_since.is_none())?;
        // Save a check without a definition, which the agent itself maintains, as critical, so that
        // its status is never restored.
        let status = if entry.definition.is_some() {
            entry.row.status.clone()
        } else {
            CheckStatus::Critical.into()
        };
        Some((to_id(id), status))
    };
    unsaved.iter().map(result).collect()
}

/// Returns `true` if a check may keep a restored status that no result has confirmed since the Unix
/// time `since`.
///
/// Without a time limit, an agent that restarts in a loop would keep a failed instance passing.
pub(crate) fn may_keep_status(definition: &CheckDefinition, since: i64) -> bool {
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
    pub(crate) fn load(data_dir: &Path, now: i64) -> Self {
        let path = data_dir.join(FILE_NAME);
        let read = fs::read(&path).and_then(|bytes| Ok(File::decode(&bytes)?));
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
    pub(crate) fn restore(self, state: &mut Registry, disk: &mut Disk) {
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
        let mut this = Self::capture_proxies(state);
        for (id, entry) in &state.checks {
            if entry.definition.is_some() && entry.row.status != CheckStatus::Critical {
                this.statuses.push((to_id(id), entry.row.status.clone()));
                this.unconfirmed.extend(entry.unconfirmed_since.map(|since| (to_id(id), since)));
            }
        }
        this
    }

    /// Captures everything but the statuses.
    fn capture_proxies(state: &Registry) -> Self {
        let mut this = Self::default();
        for (id, _) in state.services_with_kind().filter(|(_, entry)| is_proxy(&entry.row)) {
            this.tokens.extend(state.proxy_tokens.get(id).map(|token| (to_id(id), token.clone())));
            if let Some(check) = state.problem_check(id) {
                this.problems.push((to_id(id), check.row.status.clone(), check.row.output.clone()));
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
    pub(crate) async fn finish_restoring(&self) {
        // Ignore the result: `run_change` fails here only during shutdown.
        let _ = self
            .run_change(|shared, disk| {
                disk.last_statuses.clear();
                disk.follows_consul = false;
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
    pub(crate) async fn keep_restart_state_saved(&self) {
        if self.shared.settings.data_dir.is_none() {
            return std::future::pending().await;
        }
        let mut changes = self.subscribe();
        let mut saved = Saved::default();
        let mut refresh_at = Instant::now();
        loop {
            changes.mark_unchanged();
            let needs_refresh = Instant::now() >= refresh_at;
            if needs_refresh {
                refresh_at = Instant::now() + REFRESH_INTERVAL;
            }
            saved.update(self, needs_refresh).await;
            sleep(WRITE_PAUSE).await;
            drop(timeout_at(refresh_at, changes.changed()).await);
        }
    }

    /// Saves the state a last time, when the agent stops.
    pub(crate) async fn save_restart_state(&self) {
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

#[cfg(test)]
mod tests {
    use model::tenancy::DEFAULT;
    use serde_json::json;

    use super::*;
    use crate::{Settings, Source, test_catalog::settings, test_dir::TestDir};

    /// Opens a registry with the passing checks `a` and `b`, and saves it.
    async fn open(dir: &TestDir) -> (Local, Saved) {
        let data_dir = Some(dir.path().to_owned());
        let local = Local::open(Settings { data_dir, ..settings() }).unwrap();
        for name in ["a", "b"] {
            let body = json!({"Name": name, "TTL": "1h", "Status": "passing"});
            let check = CheckDefinition::decode(&body).unwrap();
            local.register_check(check, Source::Api).await.unwrap();
        }
        local.shared.with_registry(|state| {
            state.checks.values_mut().for_each(|entry| entry.unconfirmed_since = Some(1));
        });
        let mut saved = Saved::default();
        saved.update(&local, false).await;
        (local, saved)
    }

    /// Saves the changes, asserts that the file holds the registry's state, and returns its text.
    async fn save(local: &Local, saved: &mut Saved, dir: &TestDir) -> String {
        saved.update(local, false).await;
        let text = fs::read_to_string(dir.path().join(FILE_NAME)).unwrap();
        let expected = local.shared.with_registry(|state| RestartState::capture(state));
        assert_eq!(File::decode(text.as_bytes()).unwrap().state, expected);
        text
    }

    #[tokio::test]
    async fn results_are_appended_until_a_check_is_removed_or_the_file_is_lost() {
        let dir = TestDir::new();
        let (local, mut saved) = open(&dir).await;
        let first = save(&local, &mut saved, &dir).await;
        local.update_check(DEFAULT, "a", Outcome::critical("down"));
        let line = r#"[[["default","a"],"critical"]]"#;
        assert_eq!(save(&local, &mut saved, &dir).await, format!("{first}\n{line}"));
        for check in ["a", "b"] {
            local.update_check(DEFAULT, check, Outcome::passing("up"));
        }
        assert_eq!(save(&local, &mut saved, &dir).await.lines().count(), 3);

        local.deregister_check(DEFAULT, "a").await.unwrap();
        assert_eq!(save(&local, &mut saved, &dir).await.lines().count(), 1);
        fs::remove_file(dir.path().join(FILE_NAME)).unwrap();
        local.update_check(DEFAULT, "b", Outcome::warning("slow"));
        assert_eq!(save(&local, &mut saved, &dir).await.lines().count(), 1);
    }

    #[tokio::test]
    async fn registered_checks_are_appended() {
        let dir = TestDir::new();
        let (local, mut saved) = open(&dir).await;
        for (name, lines) in [("new", 2), ("a", 3)] {
            let body = json!({"Name": name, "TTL": "2h", "Status": "passing"});
            let check = CheckDefinition::decode(&body).unwrap();
            local.register_check(check, Source::Api).await.unwrap();
            assert_eq!(save(&local, &mut saved, &dir).await.lines().count(), lines);
        }
    }

    #[tokio::test]
    async fn torn_line_restores_no_status() {
        let dir = TestDir::new();
        let (local, mut saved) = open(&dir).await;
        local.update_check(DEFAULT, "a", Outcome::critical("down"));
        let text = save(&local, &mut saved, &dir).await;
        for end in text.find('\n').unwrap() + 2..text.len() {
            assert!(File::decode(&text.as_bytes()[..end]).unwrap().state.statuses.is_empty());
        }
    }
}
