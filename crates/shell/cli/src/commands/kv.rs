//! `consul kv`: reads and writes the KV store.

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
    synopsis: "Read and write the key/value store",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Read and write data in the key/value (KV) store. For example, write a key, read it \
         back, and delete it:",
        "$ consul kv put config/limit 5",
        "$ consul kv get config/limit",
        "$ consul kv delete config/limit",
    ],
};

/// Returns the single key or prefix argument, or `""` if there is none.
fn key(call: &Call<'_>) -> Result<String, Failure> {
    match call.args.as_slice() {
        [] => Ok(String::new()),
        [key] => Ok(typed(key).to_owned()),
        more => Err(Failure::new(format!("Too many arguments (expected 1, got {})", more.len()))),
    }
}

/// Strips one leading `/`. A key that really starts with a slash is written with two.
fn typed(word: &str) -> &str {
    word.strip_prefix('/').unwrap_or(word)
}

/// Returns the API path of `key`.
fn path(key: &str) -> String {
    format!("/v1/kv/{key}")
}

/// Decodes base64, ignoring line breaks.
fn unpacked(base64: &str) -> Result<Vec<u8>, DecodeError> {
    STANDARD.decode(base64.replace(['\r', '\n'], ""))
}
