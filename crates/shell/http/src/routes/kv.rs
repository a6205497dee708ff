//! `/v1/kv/…`: the key/value store.

use http::{Method, StatusCode};
use model::{KvEntry, Str, Tenancy};
use state::{Command, query};

use crate::{
    call::Call,
    error::HttpError,
    request::body::ReceivedBody,
    response::reply::Reply,
    uri::{
        path::{self, PathError},
        percent::encode_query,
    },
};

const LIMIT_SETTING: &str = "kv_max_value_size";
const PEER_IGNORED: &str =
    "KV is not shared with peers: the peer parameter is ignored, and the local store is used";

/// `/v1/kv/KEY`: handles a request for a single key or a key prefix.
pub(super) async fn key(call: Call) -> Result<Reply, HttpError> {
    // Earlier releases stored keys such as `a//b`, which must stay reachable.
    if let Some(canonical_path) = &call.redirect_to
        && !is_stored(&call).await?
    {
        return Ok(Reply::redirect(canonical_path));
    }
    let names_peer = !call.params.get("peer").is_empty();
    let reply = match call.method {
        Method::GET if call.params.has("keys") => list_keys(&call).await,
        Method::GET => get(&call).await,
        Method::PUT => put(call).await,
        _ => delete(&call).await,
    }?;
    Ok(if names_peer { reply.with_warning(PEER_IGNORED) } else { reply })
}

/// Returns `true` if data exists under the path exactly as it is written.
async fn is_stored(call: &Call) -> Result<bool, HttpError> {
    let (tenancy, raw_key) = (call.tenancy()?, Str::from(&*call.path_suffix));
    let is_stored = if call.params.has("recurse") || call.params.has("keys") {
        let read = call.read_non_blocking(&query::KvList { tenancy, prefix: raw_key }).await;
        read.map(|read| !read.result.value().is_empty())
    } else {
        let read = call.read_non_blocking(&query::KvGet { tenancy, key: raw_key }).await;
        read.map(|read| read.result.value().is_some())
    };
    // If permission is denied, return `true`, so that the handler reports the permission error.
    match is_stored {
        Err(failure) if failure.status == StatusCode::FORBIDDEN => Ok(true),
        is_stored => is_stored,
    }
}

async fn get(call: &Call) -> Result<Reply, HttpError> {
    let tenancy = call.tenancy()?;
    if call.params.has("recurse") {
        let query = query::KvList { tenancy, prefix: call.path_suffix.as_str().into() };
        let (entries, meta) = call.read(&query).await?.into_parts();
        let reply = if entries.is_empty() {
            Reply::from_status(StatusCode::NOT_FOUND)
        } else {
            call.json(&entries)?
        };
        return Ok(reply.with_meta(&meta));
    }
    let (entry, meta) =
        call.read(&query::KvGet { tenancy, key: required_key(call)? }).await?.into_parts();
    let reply = match entry {
        None => Reply::from_status(StatusCode::NOT_FOUND),
        Some(entry) if call.params.has("raw") => Reply::raw(entry.value.clone()),
        Some(entry) => call.json(std::slice::from_ref(&entry))?,
    };
    Ok(reply.with_meta(&meta))
}

async fn list_keys(call: &Call) -> Result<Reply, HttpError> {
    let prefix = call.path_suffix.as_str();
    // Early Consul releases misspelled the parameter as `seperator`, and some scripts still use
    // that spelling.
    let separator = call.params.value("separator").or_else(|| call.params.value("seperator"));
    let query = query::KvListKeys {
        tenancy: call.tenancy()?,
        prefix: prefix.into(),
        separator: separator.unwrap_or_default().into(),
    };
    let (listed, meta) = call.read(&query).await?.into_parts();
    let names: Vec<&str> = listed.iter().map(|row| &*row.name).collect();
    // Listing the root succeeds even if the store is empty. Any other prefix without keys is a 404.
    let reply = if names.is_empty() && !prefix.is_empty() {
        Reply::from_status(StatusCode::NOT_FOUND)
    } else {
        call.json(&names)?
    };
    Ok(reply.with_meta(&meta))
}

async fn put(call: Call) -> Result<Reply, HttpError> {
    let key = required_key(&call)?;
    reject_conflicting_params(&call, &["cas", "acquire", "release"])?;
    call.require_datacenter()?;
    let (flags, cas) = (call.number_param("flags")?.unwrap_or_default(), call.number_param("cas")?);
    let value = match &call.body {
        ReceivedBody::Complete(bytes) => bytes.to_vec(),
        ReceivedBody::TooLarge { size, limit } => {
            return Err(HttpError::too_large(*size, *limit, LIMIT_SETTING));
        }
    };
    let Tenancy { partition, namespace } = call.tenancy()?;
    let session = call.params.value("acquire").unwrap_or_else(|| call.params.get("release"));
    let entry = KvEntry {
        lock_index: 0,
        key,
        flags,
        value,
        session: session.into(),
        partition,
        namespace,
        create_index: 0,
        modify_index: 0,
    };
    let command = if call.params.has("acquire") {
        Command::KvAcquire { entry }
    } else if call.params.has("release") {
        Command::KvRelease { entry }
    } else {
        Command::KvPut { entry, cas }
    };
    apply_and_reply(&call, command).await
}

async fn delete(call: &Call) -> Result<Reply, HttpError> {
    reject_conflicting_params(call, &["recurse", "cas"])?;
    call.require_datacenter()?;
    if path::has_unprintable(&call.path_suffix) && !Box::pin(is_stored(call)).await? {
        return Err(PathError::Unprintable.into());
    }
    let recurse = call.params.has("recurse");
    let key = if recurse { call.path_suffix.as_str().into() } else { required_key(call)? };
    let cas = call.number_param("cas")?;
    apply_and_reply(call, Command::KvDelete { tenancy: call.tenancy()?, key, cas, recurse }).await
}

async fn apply_and_reply(call: &Call, command: Command) -> Result<Reply, HttpError> {
    call.json(&call.apply_command(command).await?.is_success())
}

fn required_key(call: &Call) -> Result<Str, HttpError> {
    call.required_suffix("Missing key name")
}

/// Rejects a request that sets more than one of the query parameters in `names`.
fn reject_conflicting_params(call: &Call, names: &[&str]) -> Result<(), HttpError> {
    if names.iter().filter(|name| call.params.has(name)).count() < 2 {
        return Ok(());
    }
    let pair = |name: &&str| format!("{name}={}", encode_query(call.params.get(name)));
    let present = call.params.names();
    let present = present.iter().filter(|name| names.contains(name)).map(pair).collect::<Vec<_>>();
    Err(HttpError::bad_request(format!("Conflicting flags: {}\n", present.join("&"))))
}
