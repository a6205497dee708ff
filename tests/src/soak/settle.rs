//! Measures a server's resource usage once it is idle.

use std::collections::BTreeMap;

use super::report::IdleUsage;
use super::sample::{count_open_files, count_tasks};
use super::side::Side;
use crate::poll::{self, WAIT_TIMEOUT};

/// Number of consecutive identical samples after which a server counts as idle.
const STABLE_SAMPLES: u32 = 20;

/// Waits until the descriptor and task counts are stable.
pub(super) fn wait_until_idle(side: &Side, pid: u32) -> Result<IdleUsage, String> {
    let mut last = current_usage(side, pid)?;
    let mut unchanged = 0;
    poll::until(WAIT_TIMEOUT, || {
        let usage = current_usage(side, pid)?;
        unchanged = if usage == last { unchanged + 1 } else { 0 };
        last = usage;
        if unchanged >= STABLE_SAMPLES {
            Ok(usage)
        } else {
            Err(format!("{} did not become idle", side.node))
        }
    })
}

/// Waits until the server's resource usage is no higher than the baseline. On timeout, returns the
/// last usage observed.
pub(super) fn wait_for_baseline(
    before: IdleUsage,
    side: &Side,
    pid: u32,
) -> Result<IdleUsage, String> {
    let outcome = poll::until(WAIT_TIMEOUT, || {
        let usage = current_usage(side, pid).map_err(Err)?;
        if usage.open_files <= before.open_files && usage.tasks <= before.tasks {
            Ok(usage)
        } else {
            Err(Ok(usage))
        }
    });
    outcome.or_else(|last| last)
}

/// Summarizes a process's open file descriptors by kind.
pub(super) fn describe_open_files(pid: u32) -> String {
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

fn current_usage(side: &Side, pid: u32) -> Result<IdleUsage, String> {
    Ok(IdleUsage { open_files: count_open_files(pid)?, tasks: count_tasks(side)? })
}
