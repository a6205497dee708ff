//! Excludes a second `migrate run` on another server, with a key in Consul.
//!
//! Two commands would each restart their own server, and end Consul's majority before a standby
//! knows its leader. The key names the server on which the migration runs. It has no session,
//! which would end while that server is a standby and cannot renew it.

use std::time::Duration;

use migration::{Phase, progress};
use model::KvEntry;

use super::driver::Driver;
use super::view::View;
use crate::client::{Client, ClientError};
use crate::report::{Failure, Report};

const KEY: &str = "consul-migrate/lock";
/// Without a leader, a release would otherwise delay the command's error until the RPC times out.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

fn path() -> String {
    format!("/v1/kv/{KEY}")
}

/// Takes the lock for the responding server. Succeeds if an interrupted command has left it to that
/// server. A single server needs no lock, and a token that may not write it only gets a warning.
pub(super) async fn acquire(driver: &mut Driver<'_, '_>) -> Result<(), Failure> {
    let client = &driver.client;
    let view = &driver.view;
    if view.servers.len() == 1 {
        return Ok(());
    }
    let failed = |error: ClientError| Failure::new(format!("Error writing the key {KEY}: {error}"));
    let create = client.put(&path()).query("cas", "0").bytes(view.node.clone().into_bytes());
    let created = create.fetch::<bool>().await;
    if matches!(created, Err(ClientError::Status { code: 403, .. })) {
        driver.call.print(&Report::silent().notice(format!(
            "Warning: a second operator is not excluded; make sure that there is none, or give \
             the token key:write on {KEY}"
        )));
        return Ok(());
    }
    if created.map_err(failed)? {
        return Ok(());
    }
    match holder(client).await.map_err(failed)? {
        Some((node, _)) if node == view.node => Ok(()),
        Some((node, _)) => Err(Failure::new(format!(
            "Nothing was changed, because a migration has begun on {node}; follow or resume it \
             there, or if it was given up, run `consul kv delete {KEY}`"
        ))),
        None => Err(Failure::new("Another migration has just ended; run this again")),
    }
}

/// Deletes this server's lock if all servers run the same program.
pub(super) async fn release_if_idle(driver: &mut Driver<'_, '_>) {
    let client = &driver.client;
    let Ok(view) = View::read(client).await else { return };
    let phase = progress(&view.servers).phase;
    let is_idle = matches!(phase, Phase::NotStarted | Phase::Complete);
    if view.servers.len() == 1 || view.better_source.is_some() || !is_idle {
        return;
    }
    let release = async {
        // After a complete migration, any server's lock is obsolete.
        let held = holder(client).await?;
        let held = held.filter(|(node, _)| *node == view.node || phase == Phase::Complete);
        let Some((_, index)) = held else { return Ok(true) };
        client.delete(&path()).query("cas", index.to_string()).fetch::<bool>().await
    };
    let released = tokio::time::timeout(RELEASE_TIMEOUT, release).await;
    // A token without access to the key has not taken the lock.
    if !matches!(released, Ok(Ok(true) | Err(ClientError::Status { code: 403, .. }))) {
        let notice = format!("Warning: the lock may remain; run `consul kv delete {KEY}`");
        driver.call.print(&Report::silent().notice(notice));
    }
}

/// Returns the server that holds the lock, and the key's `ModifyIndex`. The response's index would
/// fail a check-and-set, because the cutover raises it above that of the key.
async fn holder(client: &Client) -> Result<Option<(String, u64)>, ClientError> {
    let Some(response) = client.get(&path()).send_optional().await? else { return Ok(None) };
    let entry = response.json::<Vec<KvEntry>>()?.pop();
    Ok(entry.map(|it| (String::from_utf8_lossy(&it.value).into_owned(), it.modify_index)))
}
