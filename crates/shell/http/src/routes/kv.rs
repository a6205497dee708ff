//! `/v1/kv/…`.

use http::{Method, StatusCode};
use model::{KvEntry, Str, Tenancy};
use state::{Command, Query};

use crate::{
    call::{Call, read::rows},
    error::Failure,
    request::body::Received,
    response::reply::Reply,
    uri::percent::encode_query,
};

const LIMIT: &str = "kv_max_value_size";

/// One key, or all that begin with a text.
pub(super) async fn key(call: Call) -> Result<Reply, Failure> {
    if let Some(clean) = &call.clean
        && !is_stored(&call).await?
    {
        return Ok(Reply::moved(clean));
    }
    match call.method {
        Method::GET if call.params.has("keys") => keys(&call).await,
        Method::GET => get(&call).await,
        Method::PUT => put(call).await,
        _ => delete(&call).await,
    }
}

/// Whether there is something under the path as it is written, such as `a//b`. Earlier releases
/// stored it so, and it stays within reach.
async fn is_stored(call: &Call) -> Result<bool, Failure> {
    let (tenancy, written) = (call.tenancy()?, Str::from(&*call.rest));
    let query = if call.params.has("recurse") || call.params.has("keys") {
        Query::KvPrefix { tenancy, prefix: written }
    } else {
        Query::Kv { tenancy, key: written }
    };
    // Who may not look is told so by what follows.
    let read = match call.read_now(&query).await {
        Err(failure) if failure.status == StatusCode::FORBIDDEN => return Ok(true),
        read => read?,
    };
    let (entries, _) = rows!(read, Keys);
    Ok(!entries.is_empty())
}

async fn get(call: &Call) -> Result<Reply, Failure> {
    let tenancy = call.tenancy()?;
    let query = if call.params.has("recurse") {
        Query::KvPrefix { tenancy, prefix: call.rest.as_str().into() }
    } else {
        Query::Kv { tenancy, key: name(call)? }
    };
    let (entries, meta) = rows!(call.read(&query).await?, Keys);
    let reply = match entries.first() {
        None => Reply::bare(StatusCode::NOT_FOUND),
        Some(entry) if call.params.has("raw") && !call.params.has("recurse") => {
            Reply::raw(entry.value.clone())
        }
        Some(_) => call.json(&entries)?,
    };
    Ok(reply.with_meta(&meta))
}

async fn keys(call: &Call) -> Result<Reply, Failure> {
    let prefix = call.rest.as_str();
    // The first releases misspelt the parameter, and scripts still do.
    let separator = call.params.value("separator").or_else(|| call.params.value("seperator"));
    let query = Query::KvListing {
        tenancy: call.tenancy()?,
        prefix: prefix.into(),
        separator: separator.unwrap_or_default().into(),
    };
    let (listed, meta) = rows!(call.read(&query).await?, Listed);
    let names: Vec<&str> = listed.iter().map(|row| &*row.name).collect();
    // The root always exists, even if it is empty. Any other prefix without keys is a 404.
    let reply = if names.is_empty() && !prefix.is_empty() {
        Reply::bare(StatusCode::NOT_FOUND)
    } else {
        call.json(&names)?
    };
    Ok(reply.with_meta(&meta))
}

async fn put(call: Call) -> Result<Reply, Failure> {
    let key = name(&call)?;
    refuse_conflicts(&call, &["cas", "acquire", "release"])?;
    call.require_datacenter()?;
    let (flags, cas) = (call.number("flags")?.unwrap_or_default(), call.number("cas")?);
    let value = match &call.body {
        Received::Whole(bytes) => bytes.to_vec(),
        Received::TooLarge { size, limit } => return Err(Failure::too_large(*size, *limit, LIMIT)),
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
    written(&call, command).await
}

async fn delete(call: &Call) -> Result<Reply, Failure> {
    refuse_conflicts(call, &["recurse", "cas"])?;
    call.require_datacenter()?;
    let recurse = call.params.has("recurse");
    let key = if recurse { call.rest.as_str().into() } else { name(call)? };
    let cas = call.number("cas")?;
    written(call, Command::KvDelete { tenancy: call.tenancy()?, key, cas, recurse }).await
}

async fn written(call: &Call, command: Command) -> Result<Reply, Failure> {
    call.json(&call.command(command).await?.is_done())
}

fn name(call: &Call) -> Result<Str, Failure> {
    call.named("Missing key name")
}

/// Refuses a request with more than one of these parameters.
fn refuse_conflicts(call: &Call, names: &[&str]) -> Result<(), Failure> {
    if names.iter().filter(|name| call.params.has(name)).count() < 2 {
        return Ok(());
    }
    let pair = |name: &&str| format!("{name}={}", encode_query(call.params.get(name)));
    let shown = call.params.names();
    let shown = shown.iter().filter(|name| names.contains(name)).map(pair).collect::<Vec<_>>();
    Err(Failure::bad_request(format!("Conflicting flags: {}\n", shown.join("&"))))
}
