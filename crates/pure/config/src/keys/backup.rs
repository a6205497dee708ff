//! Keys of scheduled backups.

use crate::key::Kind::{Duration, Int, String};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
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
];
