//! Blocking KV reads shared by the mutex and the semaphore.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use crate::client::{Client, ClientError};

/// Name of the coordination key under a lock's prefix.
pub(super) const LOCK_KEY: &str = ".lock";

/// One entry of `GET /v1/kv/…`.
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
    /// Returns the decoded value, or an empty vector if the value is not valid base64.
    pub(super) fn value(&self) -> Vec<u8> {
        STANDARD.decode(self.value.as_deref().unwrap_or_default()).unwrap_or_default()
    }
}

/// A key or key prefix to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeySelector {
    pub(super) key: String,
    /// `true` if `key` is a prefix.
    pub(super) recurse: bool,
}

/// Blocking query options.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReadOptions {
    /// Index to block on, taken from the previous response. If 0, the query returns immediately.
    pub(super) index: u64,
    /// Maximum wait time; `None` uses the agent's default.
    pub(super) max_wait: Option<Duration>,
    /// `true` to request a consistent read.
    pub(super) consistent: bool,
}

/// Returns the selected entries and the response's index.
pub(super) async fn read(
    client: &Client,
    selector: &KeySelector,
    options: ReadOptions,
) -> Result<(Vec<Entry>, u64), ClientError> {
    let mut request = client.get(&api_path(&selector.key));
    if selector.recurse {
        request = request.query("recurse", "");
    }
    if options.consistent {
        request = request.query("consistent", "");
    }
    if options.index > 0 {
        request = request.query("index", options.index.to_string());
    }
    if let Some(max_wait) = options.max_wait {
        request = request.query("wait", format!("{}ms", max_wait.as_millis()));
    }
    let response = request.send().await?;
    let index = response.index().unwrap_or_default();
    let entries =
        response.ok_or_not_found()?.map_or_else(|| Ok(Vec::new()), |found| found.json())?;
    Ok((entries, index))
}

/// Returns the API path of a key.
pub(super) fn api_path(key: &str) -> String {
    format!("/v1/kv/{key}")
}

/// Joins a prefix and a name like Go's `path.Join`, so that Consul's clients contend for the same
/// key.
pub(super) fn join_key(prefix: &str, name: &str) -> String {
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
    use super::join_key;

    #[test]
    fn joins_keys_like_go_path_join() {
        for (prefix, key) in [
            ("a", "a/.lock"),
            ("a/b/", "a/b/.lock"),
            ("a//./b", "a/b/.lock"),
            ("a/../b", "b/.lock"),
            ("../a", "../a/.lock"),
        ] {
            assert_eq!(join_key(prefix, ".lock"), key, "{prefix}");
        }
    }
}
