//! Conversion of the rows that agents write.

use consul_format::{GoValue, Value, decode, encode};
use http_api::catalog_logic::read_check;
use model::{
    HealthCheck, KvEntry, Node, NodeService, Scope, Str,
    catalog::{Deregistration, Registration},
    tenancy::{DEFAULT, default_name},
};
use syntax::decoder::{self, Fields};

use super::{
    hints,
    request::{require_default_tenancy, text},
};
use crate::error::Error;

/// Decodes a row with a reader of the HTTP API.
pub(super) fn read_json<T>(
    json: &serde_json::Value,
    read: fn(&mut Fields<'_, '_>) -> T,
) -> Result<T, Error> {
    decoder::decode(json, read).map_err(|problem| format!("invalid request: {problem}").into())
}

/// Rejects a row of a peer or of another tenancy, and one whose `names` are not UTF-8.
fn require_local(row: &Value<'_>, verb: &str, names: &[&str]) -> Result<(), Error> {
    if !text(row, "PeerName")?.is_empty() {
        return Err(format!("cannot {verb} requests with PeerName in them").into());
    }
    names.iter().try_for_each(|name| text(row, name).map(drop))?;
    require_default_tenancy(row)
}

pub(super) fn node(sent: &Value<'_>, datacenter: &Str) -> Result<Node, Error> {
    require_local(sent, "register", &["Node"])?;
    Ok(Node { datacenter: datacenter.clone(), partition: default_name(), ..decode::node(sent)? })
}

pub(super) fn service(sent: &Value<'_>) -> Result<NodeService, Error> {
    require_local(sent, "register", &["ID", "Service"])?;
    let mut service = decode::service(sent)?;
    service.partition = default_name();
    service.namespace = default_name();
    service.encoding_hints = hints::record(sent, &encode_service(&service));
    Ok(service)
}

pub(super) fn check(sent: &Value<'_>) -> Result<HealthCheck, Error> {
    require_local(sent, "register", &["Node", "CheckID", "ServiceID"])?;
    let mut check = read_json(&decode::check_json(sent)?, read_check)?;
    check.partition = default_name();
    check.namespace = default_name();
    check.modify_index = sent.unsigned("ModifyIndex");
    check.encoding_hints = hints::record(sent, &encode_check(&check));
    Ok(check)
}

/// Encodes a service in the form that agents usually send, so that most rows need no hints.
fn encode_service(service: &NodeService) -> GoValue {
    let mut encoded = encode::service(service);
    if service.tags.is_empty() {
        encoded = encoded.without("Tags");
    }
    // Consul does not allow `Port` beside `Ports`, so its agent would never find the row in sync.
    if !service.ports.is_empty() {
        encoded = encoded.without("Port");
    }
    if service.tagged_addresses.is_empty() {
        encoded.with("TaggedAddresses", GoValue::Map(Vec::new()))
    } else {
        encoded
    }
}

fn encode_check(check: &HealthCheck) -> GoValue {
    let encoded = encode::check(check);
    if check.service_tags.is_empty() { encoded.without("ServiceTags") } else { encoded }
}

pub(super) fn service_as_sent(service: &NodeService) -> GoValue {
    hints::restore(encode_service(service), &service.encoding_hints)
}

pub(super) fn check_as_sent(check: &HealthCheck) -> GoValue {
    hints::restore(encode_check(check), &check.encoding_hints)
}

pub(super) fn registration(body: &Value<'_>, datacenter: &Str) -> Result<Registration, Error> {
    let present = |name| Some(body.field(name)).filter(|row| !row.is_nil());
    let checks = body.field("Checks").items().iter().chain(present("Check"));
    Ok(Registration {
        scope: Scope::local(DEFAULT),
        node: node(body, datacenter)?,
        skip_node_update: body.flag("SkipNodeUpdate"),
        service: present("Service").map(service).transpose()?,
        checks: checks.map(check).collect::<Result<_, _>>()?,
    })
}

pub(super) fn deregistration(body: &Value<'_>) -> Result<Deregistration, Error> {
    require_local(body, "deregister", &[])?;
    Ok(Deregistration {
        scope: Scope::local(DEFAULT),
        node: text(body, "Node")?.into(),
        namespace: default_name(),
        service_id: text(body, "ServiceID")?.into(),
        check_id: text(body, "CheckID")?.into(),
    })
}

/// Decodes a `DirEnt`. Its `modify_index` is the index for check-and-set.
pub(super) fn kv_entry(sent: &Value<'_>) -> Result<KvEntry, Error> {
    require_default_tenancy(sent)?;
    // Reject a missing key instead of reading it as empty, which would make a recursive delete
    // remove everything. Agents always send the field.
    sent.get("Key").and_then(Value::bytes).ok_or("Must provide key")?;
    Ok(KvEntry {
        lock_index: 0,
        key: text(sent, "Key")?.into(),
        flags: sent.unsigned("Flags"),
        value: match sent.field("Value") {
            Value::Nil => Vec::new(),
            value => value.bytes().ok_or("invalid request: Value must be bytes")?.to_vec(),
        },
        session: text(sent, "Session")?.into(),
        partition: default_name(),
        namespace: default_name(),
        create_index: 0,
        modify_index: sent.unsigned("ModifyIndex"),
    })
}
