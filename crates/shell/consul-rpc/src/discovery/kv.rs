//! `KVS.*`.

use consul_format::{GoValue, Value, encode};
use model::{Tenancy, sanitize_name, txn::KvVerb};
use state::{Command, query};

use super::{request::param, rows};
use crate::{call::Call, error::Error, reply::Reply};

pub(super) async fn apply(call: &Call) -> Result<Reply, Error> {
    let command = command(&call.body())?;
    Ok(Reply::value(call.command(command).await?.is_success()))
}

pub(super) fn command(body: &Value<'_>) -> Result<Command, Error> {
    let mut entry = rows::kv_entry(body.field("DirEnt"))?;
    let index = std::mem::take(&mut entry.modify_index);
    let key = entry.key.clone();
    let delete =
        |cas, recurse| Command::KvDelete { tenancy: Tenancy::default(), key, cas, recurse };
    let verb = body.text("Op");
    Ok(match KvVerb::parse(verb) {
        Some(KvVerb::Set) => Command::KvPut { entry, cas: None },
        Some(KvVerb::Cas) => Command::KvPut { entry, cas: Some(index) },
        Some(KvVerb::Lock) => Command::KvAcquire { entry },
        Some(KvVerb::Unlock) => Command::KvRelease { entry },
        Some(KvVerb::Delete) => delete(None, false),
        Some(KvVerb::DeleteCas) => delete(Some(index), false),
        Some(KvVerb::DeleteTree) => delete(None, true),
        _ => return Err(format!("unknown KV operation: {}", sanitize_name(verb)).into()),
    })
}

pub(super) async fn get(call: &Call) -> Result<Reply, Error> {
    let query = query::KvGet { tenancy: Tenancy::default(), key: param(call, "Key")? };
    Ok(Reply::cached(&call.read(&query).await?, "Entries", "consul-entries", |entry| {
        GoValue::list(entry.iter().map(|entry| encode::kv_entry(entry)))
    }))
}

pub(super) async fn list(call: &Call) -> Result<Reply, Error> {
    let query = query::KvList { tenancy: Tenancy::default(), prefix: param(call, "Key")? };
    Ok(Reply::cached(&call.read(&query).await?, "Entries", "consul-entries", |entries| {
        GoValue::list(entries.iter().map(|entry| encode::kv_entry(entry)))
    }))
}

pub(super) async fn list_keys(call: &Call) -> Result<Reply, Error> {
    let query = query::KvListKeys {
        tenancy: Tenancy::default(),
        prefix: param(call, "Prefix")?,
        // The misspelling is part of the protocol.
        separator: param(call, "Seperator")?,
    };
    Ok(Reply::cached(&call.read(&query).await?, "Keys", "consul-keys", |keys| {
        GoValue::list(keys.iter().map(|key| GoValue::from(&key.name)))
    }))
}
