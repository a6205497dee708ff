//! Measures a server's resource usage once it is idle.

use std::collections::BTreeMap;

use super::report::Rest;
use super::sample::{files, tasks};
use super::side::Side;
use crate::poll::{self, PATIENCE};

/// Number of consecutive identical samples after which a server counts as idle.
const LOOKS: u32 = 20;

/// Waits until the descriptor and task counts are stable.
pub(super) fn at_rest(side: &Side, pid: u32) -> Result<Rest, String> {
    let mut last = look(side, pid)?;
    let mut same = 0;
    poll::until(PATIENCE, || {
        let now = look(side, pid)?;
        same = if now == last { same + 1 } else { 0 };
        last = now;
        if same >= LOOKS { Ok(now) } else { Err(format!("{} did not become idle", side.node)) }
    })
}

/// Waits until usage is no higher than `before`. On timeout, returns the last usage observed.
pub(super) fn back_to(before: Rest, side: &Side, pid: u32) -> Result<Rest, String> {
    let outcome = poll::until(PATIENCE, || {
        let now = look(side, pid).map_err(Err)?;
        if now.files <= before.files && now.tasks <= before.tasks { Ok(now) } else { Err(Ok(now)) }
    });
    outcome.or_else(|left| left)
}

/// Summarizes a process's open file descriptors by kind.
pub(super) fn kinds(pid: u32) -> String {
    let mut kinds: BTreeMap<String, u64> = BTreeMap::new();
    let entries = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    for target in entries.filter_map(|entry| std::fs::read_link(entry.path()).ok()) {
        let target = target.to_string_lossy();
        let kind = target.split(":[").next().unwrap_or_default();
        *kinds.entry(kind.to_owned()).or_default() += 1;
    }
    let kinds: Vec<String> = kinds.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    kinds.join(", ")
}

fn look(side: &Side, pid: u32) -> Result<Rest, String> {
    Ok(Rest { files: files(pid)?, tasks: tasks(side)? })
}
