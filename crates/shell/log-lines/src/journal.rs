//! Priorities for lines that go to the systemd journal, as described in `sd-daemon(3)`.

use std::{
    fs::File,
    os::{fd::AsFd, unix::fs::MetadataExt},
};

use tracing::Level;

/// Returns `true` if `stream` is connected to the journal.
pub fn is_journal(stream: impl AsFd) -> bool {
    // Compare the stream with the device and inode in `JOURNAL_STREAM`, because a process with
    // redirected output inherits the variable too.
    std::env::var("JOURNAL_STREAM").is_ok_and(|journal| identity(stream) == Some(journal))
}

fn identity(stream: impl AsFd) -> Option<String> {
    let metadata = File::from(stream.as_fd().try_clone_to_owned().ok()?).metadata().ok()?;
    Some(format!("{}:{}", metadata.dev(), metadata.ino()))
}

/// Prefixes each line of `text` with the priority of `level`. The journal removes the prefix.
pub fn with_priority(level: Level, text: &str) -> String {
    let prefix = match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    };
    text.split_inclusive('\n').flat_map(|line| [prefix, line]).collect()
}
