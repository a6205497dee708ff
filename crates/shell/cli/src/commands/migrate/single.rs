//! The migration of a single server, which has no quorum to lose.
//!
//! A configuration file, the *fence*, sets Consul's rate limits to 0. The command then installs a
//! snapshot as the import file and has the server restarted. Proconsul ignores the fence.
//!
//! Invariant: while Consul can run, the import file exists only together with the fence. Others can
//! delete the fence, so the server verifies this through a link to it.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::FENCE_FILE;
use durable_file::{Mode, sync_parent};
use migration::{FENCE_LINK, ServerStatus, State};
use model::standby::IMPORT_FILE;
use serde_json::Value;

use super::driver::Driver;
use super::view::View;
use crate::client::Client;
use crate::report::{Failure, ResultExt};

/// The contents of the fence, in JSON, which is valid under either `-config-format`. It also stops
/// reads, because Consul counts token clones and the ACL bootstrap as reads.
const FENCE: &str =
    r#"{"limits": {"request_limits": {"mode": "enforcing", "read_rate": 0, "write_rate": 0}}}"#;
/// A request that Consul counts as a write, and that changes nothing.
const PROBE_PATH: &str = "/v1/session/renew/00000000-0000-0000-0000-000000000000";
/// Wait for a changed rate limit to apply. Consul updates a limiter that is in use only once a
/// second.
const LIMITER_DELAY: Duration = Duration::from_secs(2);
const MAX_ATTEMPTS: usize = 20;
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(200);

/// Fences Consul, installs its snapshot, and returns once the server runs Proconsul.
pub(super) async fn replace(
    driver: &mut Driver<'_, '_>,
    server: ServerStatus,
    config_dirs: &[String],
) -> Result<(), Failure> {
    let Some(fence) = fence_path(driver, config_dirs) else {
        return Err(Failure::new(
            "A single server needs -config-dir, the directory from which Consul reads its settings",
        ));
    };
    let data_dir = data_dir(&driver.client).await?;
    driver.install().await?;
    let Err(failure) = copy_and_restart(driver, server, &fence, &data_dir).await else {
        return Ok(());
    };
    // Undo the fence and the import only if Consul is still running. A stopped server may start as
    // either program, so it needs both files.
    if !View::read(&driver.client).await.is_ok_and(|view| is_single_consul(&view)) {
        return Err(failure);
    }
    let resume = async {
        remove(&data_dir.join(IMPORT_FILE))?;
        remove(&data_dir.join(FENCE_LINK))?;
        remove(&fence)?;
        reload(&driver.client).await
    };
    Err(match resume.await {
        Ok(()) => failure.append("\nConsul accepts writes again."),
        Err(error) => failure.append(&format!("\n{error}")),
    })
}

/// Deletes the fence after the migration. If it stayed, it would stop Consul's writes after a
/// rollback.
pub(super) fn clean_up(driver: &Driver<'_, '_>, config_dirs: &[String]) -> Result<(), Failure> {
    fence_path(driver, config_dirs).map_or(Ok(()), |fence| remove(&fence))
}

/// Returns `true` if the fence file exists, which shows that an earlier command passed
/// `migrate check` and did not finish.
pub(super) fn has_fence(driver: &Driver<'_, '_>, config_dirs: &[String]) -> bool {
    fence_path(driver, config_dirs).is_some_and(|fence| fence.exists())
}

/// Returns the way to abort, if an interrupted command has left Consul without writes.
pub(super) async fn abort_advice(client: &Client, view: &View) -> Option<String> {
    (is_single_consul(view) && is_fenced(client).await.unwrap_or(false)).then(|| {
        format!(
            "Consul rejects requests; to resume them, first delete {IMPORT_FILE} in its data_dir, \
             then {FENCE_FILE} in its configuration directory, and run `consul reload`"
        )
    })
}

async fn copy_and_restart(
    driver: &mut Driver<'_, '_>,
    server: ServerStatus,
    fence: &Path,
    data_dir: &Path,
) -> Result<(), Failure> {
    driver.print(&format!(
        "Phase: not started. Next: stop reads and writes with {}",
        fence.display()
    ));
    remove(&data_dir.join(IMPORT_FILE))?;
    let link = data_dir.join(FENCE_LINK);
    remove(&link)?;
    let linked = std::path::absolute(fence).and_then(|fence| symlink(fence, &link));
    linked.and_then(|()| sync_parent(&link)).map_err(|it| file_error("writing", &link, &it))?;
    let had_limits = read_agent(&driver.client).await?["DebugConfig"]["RequestLimitsMode"] != 0;
    write_fence(fence).map_err(|error| file_error("writing", fence, &error))?;
    reload(&driver.client).await?;
    if had_limits {
        tokio::time::sleep(LIMITER_DELAY).await;
    }
    require_fence(&driver.client).await?;
    driver.print("Phase: fenced. Next: copy Consul's state");
    // Discard the report, because `migrate check` has already printed the import's warnings.
    let _report = super::import::install(data_dir, &final_snapshot(&driver.client).await?)?;
    let step = format!("Phase: fenced. Next: restart {} as Proconsul", server.node);
    while is_single_consul(&driver.view) {
        if !fence.exists() {
            return Err(Failure::new(format!("Stopped: {} was deleted", fence.display())));
        }
        driver.restart(&step, std::slice::from_ref(&server)).await?;
        driver.refresh().await?;
    }
    let is_active = !driver.view.select(|it| matches!(it, State::Active { .. })).is_empty();
    if is_active && data_dir.join("raft/peers.info").exists() {
        return Err(Failure::new(format!(
            "Proconsul runs without Consul's data; restart it with the data_dir {data_dir:?}"
        )));
    }
    Ok(())
}

fn is_single_consul(view: &View) -> bool {
    matches!(view.servers[..], [ServerStatus { state: State::Consul { .. }, .. }])
}

/// Returns the fence's path in the last config directory, whose settings override the others.
fn fence_path(driver: &Driver<'_, '_>, config_dirs: &[String]) -> Option<PathBuf> {
    Some(driver.call.environment.resolve_path(config_dirs.last()?).join(FENCE_FILE))
}

async fn data_dir(client: &Client) -> Result<PathBuf, Failure> {
    let agent = read_agent(client).await?;
    let path = PathBuf::from(agent["DebugConfig"]["DataDir"].as_str().unwrap_or_default());
    // The file is optional, because a server with a configured node ID does not write it.
    let node_id = fs::read_to_string(path.join("node-id")).ok();
    if !path.join("raft/peers.info").exists()
        || node_id.is_some_and(|id| agent["Config"]["NodeID"] != id.trim())
    {
        return Err(Failure::new(format!(
            "This server's data is not readable at {path:?}; run the command on its host and in \
             its working directory, as root or as the agent's user"
        )));
    }
    if raft::recovery::is_mounted(&path) {
        return Err(Failure::new(format!(
            "raft/ is on its own mount and cannot be renamed; mount the whole of {path:?}"
        )));
    }
    Ok(path)
}

async fn read_agent(client: &Client) -> Result<Value, Failure> {
    client.get("/v1/agent/self").fetch().await.context("Error querying Consul")
}

async fn reload(client: &Client) -> Result<(), Failure> {
    client.put("/v1/agent/reload").send_ok().await.map(drop).context("Error reloading Consul")
}

async fn is_fenced(client: &Client) -> Result<bool, Failure> {
    // Check the configured rate first, because an ordinary rate limit could also reject the probe.
    let agent = read_agent(client).await?;
    if agent["DebugConfig"]["RequestLimitsWriteRate"].as_f64().is_some_and(|rate| rate > 0.0) {
        return Ok(false);
    }
    let response = client.put(PROBE_PATH).send().await.context("Error testing a write")?;
    Ok(String::from_utf8_lossy(&response.body).contains("rate limit exceeded"))
}

/// Waits until Consul has applied the reloaded fence and rejects writes.
async fn require_fence(client: &Client) -> Result<(), Failure> {
    for _ in 0..MAX_ATTEMPTS {
        if is_fenced(client).await? {
            return Ok(());
        }
        tokio::time::sleep(ATTEMPT_INTERVAL).await;
    }
    Err(Failure::new(format!(
        "Consul still accepts writes; it must be 1.15 or later, and read {FENCE_FILE} from the \
         last -config-dir after any other limits.request_limits"
    )))
}

/// Takes snapshots until two have the same index, so that writes in progress have finished.
async fn final_snapshot(client: &Client) -> Result<bytes::Bytes, Failure> {
    let mut previous = None;
    for _ in 0..MAX_ATTEMPTS {
        let request = client.get("/v1/snapshot");
        let snapshot = request.send_ok().await.context("Error taking a snapshot")?;
        if previous.is_some() && snapshot.index() == previous {
            return Ok(snapshot.body);
        }
        previous = snapshot.index();
        tokio::time::sleep(ATTEMPT_INTERVAL).await;
    }
    Err(Failure::new(
        "Consul's state keeps changing, probably through imports from a peer; try again later, or \
         add two servers first",
    ))
}

/// Writes the fence durably and atomically, because Consul cannot start with half of it.
fn write_fence(path: &Path) -> io::Result<()> {
    durable_file::replace_shared(path, format!("{FENCE}\n").as_bytes(), Mode::Exact(0o644))
}

pub(super) fn remove(path: &Path) -> Result<(), Failure> {
    // Check first that the file exists, because on a read-only file system even deleting an absent
    // file fails.
    match fs::symlink_metadata(path).and_then(|_| fs::remove_file(path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => {
            removed.and_then(|()| sync_parent(path)).map_err(|it| file_error("deleting", path, &it))
        }
    }
}

fn file_error(action: &str, path: &Path, error: &io::Error) -> Failure {
    let path = path.display();
    Failure::new(format!("Error {action} {path}: {error}; check permissions and free space"))
}
