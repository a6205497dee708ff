//! `consul kv`: the key-value store.

mod delete;
mod export;
mod get;
mod import;
mod pair;
mod put;

pub(crate) use delete::Delete;
pub(crate) use export::Export;
pub(crate) use get::Get;
pub(crate) use import::Import;
pub(crate) use put::Put;

use base64::{DecodeError, Engine as _, engine::general_purpose::STANDARD};

use crate::help::Page;
use crate::report::Failure;
use crate::verb::Call;

pub(crate) const GROUP: Page = Page {
    path: "kv",
    synopsis: "Reads and writes the key-value store",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Reads and writes the key-value store. For example, write a value, read it, delete it:",
        "$ consul kv put config/limit 5",
        "$ consul kv get config/limit",
        "$ consul kv delete config/limit",
    ],
};

/// The one key or prefix that follows the flags. None is empty.
fn key(call: &Call<'_>) -> Result<String, Failure> {
    match call.args.as_slice() {
        [] => Ok(String::new()),
        [key] => Ok(typed(key).to_owned()),
        more => Err(Failure::new(format!("Too many arguments (expected 1, got {})", more.len()))),
    }
}

/// The key that somebody means who types this: people begin with a `/` that is not part of it. For
/// a key that does begin so they type two.
fn typed(word: &str) -> &str {
    word.strip_prefix('/').unwrap_or(word)
}

/// Where the store keeps `key`.
fn path(key: &str) -> String {
    format!("/v1/kv/{key}")
}

/// The bytes behind a text in base64, which may be broken into lines.
fn unpacked(base64: &str) -> Result<Vec<u8>, DecodeError> {
    STANDARD.decode(base64.replace(['\r', '\n'], ""))
}
