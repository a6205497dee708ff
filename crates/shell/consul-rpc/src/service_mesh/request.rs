//! The parts of a request that several mesh methods read.

use std::{sync::Arc, time::Duration};

use consul_format::{Message, Value};
use mesh::{DefaultPolicy, consul_agent::Capabilities};
use model::{
    member::{Member, MemberStatus, tag},
    tenancy::DEFAULT,
};
use syntax::decoder::{self, Fields};
use tonic::Status;

use crate::{call::Call, error::Error};

/// The `MaxQueryTime` of every request from an agent's cache.
const CACHE_WAIT: Duration = Duration::from_secs(600);

pub(super) fn is_from_cache(call: &Call) -> bool {
    call.body().duration("MaxQueryTime") == CACHE_WAIT
}

pub(super) fn default_policy(call: &Call) -> DefaultPolicy {
    call.agent.proxy_configs().default_policy()
}

/// Returns the capabilities of the oldest Consul agent at the caller's address. If there is none,
/// as behind NAT, returns those of the oldest Consul agent in the gossip pool.
pub(super) fn capabilities(call: &Call) -> Capabilities {
    let members = call.agent.pool().members();
    let agents = members.values().filter(|it| it.status != MemberStatus::Left);
    let at_address = agents.clone().filter(|it| it.address.ip() == call.remote.ip().to_canonical());
    let of = |member: &Arc<Member>| {
        let version = member.tag(tag::BUILD).unwrap_or_default();
        (!member.is_proconsul()).then(|| Capabilities::of_version(version))
    };
    at_address.filter_map(of).min().or_else(|| agents.filter_map(of).min()).unwrap_or_default()
}

/// Decodes a struct with the reader that the HTTP API uses for it.
pub(super) fn read_struct<T>(
    value: &Value<'_>,
    read: impl FnOnce(&mut Fields<'_, '_>) -> T,
) -> Result<T, Error> {
    let json = value.json().unwrap_or_default();
    decoder::decode(&json, read).map_err(|error| format!("Request decode failed: {error}").into())
}

/// Rejects a partition or namespace other than `default`, which the agent could not display.
pub(super) fn require_default(kind: &str, name: &str) -> Result<(), String> {
    if name.is_empty() || name.eq_ignore_ascii_case(DEFAULT) {
        return Ok(());
    }
    Err(format!("Consul's agents can use only the default {kind}; send the request to a server"))
}

pub(super) fn message(call: &Call) -> Result<Message<'_>, Status> {
    Message::read(&call.bytes).map_err(malformed)
}

pub(super) fn malformed<E>(_: E) -> Status {
    Status::invalid_argument("the request is not a valid protobuf message")
}
