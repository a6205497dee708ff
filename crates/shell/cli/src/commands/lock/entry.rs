//! Keys as a lock sees them.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use crate::client::{Client, ClientError};

/// The key below a prefix on which all agree.
pub(super) const SHARED_KEY: &str = ".lock";

/// One row of `GET /v1/kv/…`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) flags: u64,
    value: Option<String>,
    pub(super) session: String,
    pub(super) modify_index: u64,
}

impl Entry {
    /// The value, empty if it cannot be read.
    pub(super) fn value(&self) -> Vec<u8> {
        STANDARD.decode(self.value.as_deref().unwrap_or_default()).unwrap_or_default()
    }
}

/// What is to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// A key, or the beginning of keys.
    pub(super) key: String,
    /// All keys that begin so.
    pub(super) recurse: bool,
}

/// How long to wait for a change.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Wait {
    /// The index of the last answer; 0 asks for one at once.
    pub(super) index: u64,
    /// At most so long; the agent's own limit if there is none.
    pub(super) span: Option<Duration>,
    /// Have the leader make sure that it still leads.
    pub(super) consistent: bool,
}

/// The entries at a place, and the index of the answer.
pub(super) async fn read(
    client: &Client,
    place: &Place,
    wait: Wait,
) -> Result<(Vec<Entry>, u64), ClientError> {
    let mut request = client.get(&path(&place.key));
    if place.recurse {
        request = request.query("recurse", "");
    }
    if wait.consistent {
        request = request.query("consistent", "");
    }
    if wait.index > 0 {
        request = request.query("index", wait.index.to_string());
    }
    if let Some(span) = wait.span {
        request = request.query("wait", format!("{}ms", span.as_millis()));
    }
    let answer = request.send().await?;
    let index = answer.index().unwrap_or_default();
    let entries = answer.found()?.map_or_else(|| Ok(Vec::new()), |found| found.json())?;
    Ok((entries, index))
}

/// Where the API has a key.
pub(super) fn path(key: &str) -> String {
    format!("/v1/kv/{key}")
}

/// A key below a prefix, named as Go's `path.Join` names it, because others compete for it too.
pub(super) fn join(prefix: &str, name: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in prefix.split('/').chain([name]) {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::join;

    #[test]
    fn keys_are_joined_as_official_clients_join_them() {
        for (prefix, key) in [
            ("a", "a/.lock"),
            ("a/b/", "a/b/.lock"),
            ("a//./b", "a/b/.lock"),
            ("a/../b", "b/.lock"),
            ("../a", "../a/.lock"),
        ] {
            assert_eq!(join(prefix, ".lock"), key, "{prefix}");
        }
    }
}
