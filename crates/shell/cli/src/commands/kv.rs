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

use crate::help::HelpPage;
use crate::report::Failure;
use crate::subcommand::Invocation;

pub(crate) const GROUP: HelpPage = HelpPage {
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
fn key_argument(call: &Invocation<'_>) -> Result<String, Failure> {
    match call.args.as_slice() {
        [] => Ok(String::new()),
        [key] => Ok(strip_leading_slash(key).to_owned()),
        more => Err(Failure::new(format!("Too many arguments (expected 1, got {})", more.len()))),
    }
}

/// Strips one leading `/` from a key argument. To name a key that starts with a slash, the user
/// types two slashes.
fn strip_leading_slash(arg: &str) -> &str {
    arg.strip_prefix('/').unwrap_or(arg)
}

/// Returns the API path of `key`.
fn api_path(key: &str) -> String {
    format!("/v1/kv/{key}")
}

/// Decodes base64, ignoring line breaks.
fn decode_base64(base64: &str) -> Result<Vec<u8>, DecodeError> {
    STANDARD.decode(base64.replace(['\r', '\n'], ""))
}
