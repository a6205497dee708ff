//! `/v1/config-history/…`: the saved versions of config entries. A rollback has no route, because
//! it is an ordinary write of one of them.

use http::Method;
use model::{
    Str,
    config_entry::{DecodeError, KINDS, history::is_saved_kind},
};
use state::{Command, query::ConfigHistoryGet};

use super::config::tenancy_for_kind;
use crate::{
    call::Call,
    error::HttpError,
    response::reply::Reply,
    uri::path::{self, PathError},
};

/// `GET`, `DELETE /v1/config-history/KIND/NAME`
pub(super) async fn entry(call: Call) -> Result<Reply, HttpError> {
    let (kind, name) = parse_path(&call.path_suffix)?;
    // The versions are the entry's content, so a block on the entry covers them.
    let access = &call.api.agent().startup_config().http_access;
    if access.blocks(format!("/v1/config/{kind}/{name}").as_bytes()) {
        return Err(HttpError::blocked());
    }
    let tenancy = tenancy_for_kind(&call, &kind)?;
    let is_unprintable = path::has_unprintable(&name);
    let (is_found, reply) = if call.method == Method::DELETE {
        call.require_datacenter()?;
        let command = Command::ConfigHistoryPurge { tenancy, kind, name };
        let is_purged = call.apply_command(command).await?.is_success();
        (is_purged, call.json(&is_purged)?)
    } else {
        let query = ConfigHistoryGet { tenancy, kind, name, omit_entries: false };
        let (history, meta) = call.read(&query).await?.into_parts();
        (!history.versions.is_empty(), call.json(&history)?.with_meta(&meta))
    };
    if is_unprintable && !is_found { Err(PathError::Unprintable.into()) } else { Ok(reply) }
}

/// Never fails with 404, which tells a client that the agent lacks this route.
fn parse_path(suffix: &str) -> Result<(Str, Str), HttpError> {
    let (kind, name) = suffix.split_once('/').unwrap_or((suffix, ""));
    let problem = if kind.is_empty() || name.is_empty() {
        "the path lacks a kind or a name; use /v1/config-history/KIND/NAME".to_owned()
    } else if !KINDS.contains(&kind) {
        DecodeError::UnknownKind(kind.to_owned()).to_string()
    } else if !is_saved_kind(kind) {
        format!("{kind} entries have no history, because they hold private keys; use a file")
    } else {
        return Ok((kind.into(), name.into()));
    };
    Err(HttpError::bad_request(problem))
}
