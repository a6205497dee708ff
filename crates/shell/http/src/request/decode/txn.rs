//! The body of `PUT /v1/txn`: a list of operations, each on one object.

use model::{
    KvEntry, Node, Nullable, PeerName, Str, Tenancy, TxnOperation,
    catalog::Locality,
    tenancy::default_name,
    txn::{CatalogVerb, KvVerb},
};
use serde::de::IgnoredAny;
use serde_json::Value;
use state::validation::{validate_txn_len, validate_txn_operation};
use syntax::decoder::{self, Fields};

use super::{health_check, node_service};
use crate::{
    error::HttpError,
    request::{
        body::{BodyError, parse},
        tenancy::BodyTenancy,
    },
};

/// A decoded operation, or its validation error, which the response reports with the operation's
/// index.
pub(crate) type DecodedOperation = Result<TxnOperation, String>;

/// Decodes all operations. Fails if the body is malformed.
pub(crate) fn read(bytes: &[u8]) -> Result<Vec<DecodedOperation>, HttpError> {
    // Count the operations before decoding them. A body can hold millions of operations, and each
    // takes much more memory once decoded.
    validate_txn_len(serde_json::from_slice::<Vec<IgnoredAny>>(bytes).map_or(0, |all| all.len()))?;
    let undecodable = |error: &dyn std::fmt::Display| {
        HttpError::bad_request(format!("Failed to parse body: {error}"))
    };
    let body = parse(bytes).map_err(|error| undecodable(&error))?;
    let operations = match &body {
        Value::Null => &[],
        Value::Array(operations) => operations.as_slice(),
        _ => return Err(undecodable(&"expected a list of operations")),
    };
    // Check the count again, because the earlier check counts 0 operations if the body is not plain
    // UTF-8.
    validate_txn_len(operations.len())?;
    let read = |(index, operation): (usize, &Value)| {
        let mut malformed = None;
        let read = decoder::decode(operation, |fields| decode_operation(fields, &mut malformed));
        let read = read.map_err(|problem| undecodable(&BodyError::from(problem)))?;
        let Some(cause) = malformed else { return Ok(read) };
        Err(undecodable(&format_args!(
            "the Value of operation {index} is not valid base64: {cause}"
        )))
    };
    operations.iter().enumerate().map(read).collect()
}

/// Decodes one operation. Sets `malformed` if a KV value is not valid base64, so that the whole
/// request fails with 400. An ordinary operation error would produce a 409, and clients retry on
/// 409.
fn decode_operation(
    fields: &mut Fields<'_, '_>,
    malformed: &mut Option<String>,
) -> DecodedOperation {
    let mut parts = [
        fields.nested("KV", |fields| read_kv_operation(fields, malformed)),
        fields.nested("Node", read_node_operation),
        fields.nested("Service", read_service_operation),
        fields.nested("Check", read_check_operation),
        fields.nested("Session", read_session_operation),
    ]
    .into_iter()
    .flatten();
    match (parts.next(), parts.next().is_none()) {
        (Some(operation), true) => {
            let operation = operation?;
            validate_txn_operation(&operation, None).map_err(|error| error.to_string())?;
            Ok(operation)
        }
        (None, _) => Err("unknown operation type".to_owned()),
        (Some(_), false) => {
            Err("an operation must have exactly one type; split it into separate operations"
                .to_owned())
        }
    }
}

fn read_kv_operation(
    fields: &mut Fields<'_, '_>,
    malformed: &mut Option<String>,
) -> DecodedOperation {
    let verb_name = fields.text("Verb");
    // Go's base64 decoder ignores line breaks, which the `base64` command inserts.
    let value = KvEntry::decode_value(&fields.text("Value").replace(['\r', '\n'], ""));
    *malformed = value.as_ref().err().map(ToString::to_string);
    let entry = KvEntry {
        lock_index: 0,
        key: fields.text("Key"),
        flags: fields.number("Flags"),
        value: value.unwrap_or_default(),
        session: fields.text("Session"),
        partition: fields.text("Partition"),
        namespace: fields.text("Namespace"),
        create_index: 0,
        modify_index: fields.number("Index"),
    };
    let verb =
        KvVerb::parse(&verb_name).ok_or_else(|| format!("unknown KV operation: {verb_name}"))?;
    Ok(TxnOperation::Kv(verb, entry))
}

fn read_verb(fields: &mut Fields<'_, '_>, object_type: &str) -> Result<CatalogVerb, String> {
    let verb_name = fields.text("Verb");
    CatalogVerb::parse(&verb_name)
        .ok_or_else(|| format!("unknown {object_type} operation: {verb_name}"))
}

/// Reads the check-and-set index and rejects imported objects.
fn read_cas_index(row: &mut Fields<'_, '_>) -> Result<u64, String> {
    let index = row.number("ModifyIndex");
    if row.text("PeerName").is_empty() {
        Ok(index)
    } else {
        Err("a transaction cannot access data imported from a peer".to_owned())
    }
}

fn read_node_operation(fields: &mut Fields<'_, '_>) -> DecodedOperation {
    let verb = read_verb(fields, "node");
    let row = fields.nested("Node", |row| {
        let index = read_cas_index(row);
        row.ignore(&["CreateIndex"]);
        let node = Node {
            id: row.text("ID"),
            node: row.text("Node").into(),
            address: row.text("Address"),
            datacenter: row.text("Datacenter"),
            partition: row.text("Partition"),
            peer_name: PeerName::local(),
            tagged_addresses: Nullable::read(row, "TaggedAddresses", Fields::string_map),
            meta: Nullable::read(row, "Meta", Fields::string_map),
            locality: row.nested("Locality", Locality::read),
            create_index: 0,
            modify_index: 0,
        };
        Ok(Box::new(Node { modify_index: index?, ..node }))
    });
    Ok(TxnOperation::Node(verb?, row.unwrap_or_else(|| Err("Must provide node".to_owned()))?))
}

fn read_service_operation(fields: &mut Fields<'_, '_>) -> DecodedOperation {
    let (verb, node) = (read_verb(fields, "service"), fields.text("Node"));
    let row = fields.nested("Service", |row| {
        let index = read_cas_index(row);
        // Ignore fields that appear in the agent's service responses but not in the catalog.
        row.ignore(&["ContentHash", "Datacenter"]);
        let mut service = node_service::read(row);
        service.modify_index = index?;
        Ok(Box::new(service))
    });
    let (verb, row) = (verb?, row.unwrap_or_else(|| Err("Must provide service".to_owned()))?);
    Ok(TxnOperation::Service(verb, node, row))
}

fn read_check_operation(fields: &mut Fields<'_, '_>) -> DecodedOperation {
    let verb = read_verb(fields, "check");
    let row = fields.nested("Check", |row| {
        let index = read_cas_index(row);
        let mut check = health_check::read(row);
        check.modify_index = index?;
        Ok(Box::new(check))
    });
    Ok(TxnOperation::Check(verb?, row.unwrap_or_else(|| Err("Must provide check".to_owned()))?))
}

/// Decodes a session operation. Only `delete` is supported.
fn read_session_operation(fields: &mut Fields<'_, '_>) -> DecodedOperation {
    let verb_name = fields.text("Verb");
    let row = fields.nested("Session", |row| {
        let tenancy =
            Tenancy { partition: row.text("Partition"), namespace: row.text("Namespace") };
        let id = row.text("ID");
        row.ignore_remaining();
        (tenancy, id)
    });
    match (&*verb_name, row) {
        ("delete", Some((tenancy, id))) => Ok(TxnOperation::DestroySession(tenancy, id)),
        ("delete", None) => Err("Must provide ID".to_owned()),
        _ => Err(format!("unknown session operation: {verb_name}")),
    }
}

/// Fills in the datacenter, partition and namespace if the operation omits them.
pub(crate) fn fill_defaults(
    operation: &mut TxnOperation,
    datacenter: &Str,
    tenancy: impl FnOnce(&[BodyTenancy<'_>]) -> Result<Tenancy, HttpError>,
) -> Result<(), HttpError> {
    if let TxnOperation::Node(_, node) = operation
        && node.datacenter.is_empty()
    {
        node.datacenter = datacenter.clone();
    }
    let mut unused_namespace = Str::default();
    let (partition, namespace) = match operation {
        TxnOperation::Kv(_, entry) => (&mut entry.partition, &mut entry.namespace),
        TxnOperation::Node(_, node) => (&mut node.partition, &mut unused_namespace),
        TxnOperation::Service(_, _, service) => (&mut service.partition, &mut service.namespace),
        TxnOperation::Check(_, check) => (&mut check.partition, &mut check.namespace),
        TxnOperation::DestroySession(session_tenancy, _) => {
            (&mut session_tenancy.partition, &mut session_tenancy.namespace)
        }
    };
    let found = tenancy(&[BodyTenancy::new(partition, namespace)])?;
    (*partition, *namespace) = (found.partition, found.namespace);
    if let TxnOperation::Check(_, check) = operation
        && check.service_id.is_empty()
    {
        // Node checks are not namespaced.
        check.namespace = default_name();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use model::txn::MAX_OPERATIONS;

    use super::*;

    #[test]
    fn checks_operation_count_before_decoding() {
        let invalid_body = |count| format!("[{}]", vec!["{\"No\":0}"; count].join(","));
        let status = |count| read(invalid_body(count).as_bytes()).unwrap_err().status;
        assert_eq!(status(MAX_OPERATIONS), StatusCode::BAD_REQUEST);
        assert_eq!(status(MAX_OPERATIONS + 1), StatusCode::PAYLOAD_TOO_LARGE);
    }
}
