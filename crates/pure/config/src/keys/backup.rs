//! Keys of scheduled backups.

use crate::key::Kind::{Duration, Int, Secret, String};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key(
        "backup.command",
        Secret,
        "Shell command that copies a backup to another machine. It runs after each backup, with \
         the file's path as `$1`.",
    )
    .reloadable(),
    key(
        "backup.directory",
        String,
        "Directory to which this server saves snapshots on a schedule. Setting it enables \
         backups. Client agents ignore it.",
    )
    .reloadable(),
    key("backup.interval", Duration, "Time between backups; at least 1s.")
        .default("1h")
        .reloadable(),
    key("backup.retain", Int, "Number of its own backups that each server keeps; at least 1.")
        .default("24")
        .reloadable(),
    key(
        "backup.retain_days",
        Int,
        "Number of earlier days (UTC) whose last backup is also kept. Defaults to 7, or to 0 if \
         `backup.retain` is set.",
    )
    .reloadable(),
];
