//! `Txn.*`.

use consul_format::{GoValue, Value, encode, go};
use model::{
    Str, Tenancy, TxnError, TxnOperation, TxnResult, sanitize_name,
    txn::{CatalogVerb, KvVerb},
};
use state::validation::{validate_txn_len, validate_txn_operation};

use super::{request, rows};
use crate::{
    call::Call,
    error::Error,
    reply::{Meta, Reply},
};

pub(super) async fn apply(call: &Call) -> Result<Reply, Error> {
    transact(call, true).await
}

pub(super) async fn read(call: &Call) -> Result<Reply, Error> {
    transact(call, false).await
}

async fn transact(call: &Call, may_write: bool) -> Result<Reply, Error> {
    let body = call.body();
    let sent = body.field("Ops").items();
    validate_txn_len(sent.len())?;
    let mut operations = Vec::new();
    let mut errors = Vec::new();
    for (index, sent) in sent.iter().enumerate() {
        match operation(sent, call.datacenter()) {
            // Reject writes in `Txn.Read`, because an agent repeats that call if its connection
            // breaks.
            Ok(operation) if operation.is_write() && !may_write => {
                errors.push(TxnError::new(index, "cannot write in a read-only transaction"));
            }
            Ok(operation) => operations.push(operation),
            Err(error) => errors.push(TxnError::new(index, error.0)),
        }
    }
    let outcome = if errors.is_empty() {
        call.cluster().transact(&call.caller, operations, call.options.consistency).await?
    } else {
        Err(errors)
    };
    Ok(match outcome {
        Err(errors) => Reply::read(Meta::at(1), go! { "Errors": GoValue::of(&errors) }),
        Ok(outcome) => {
            let meta = Meta {
                index: 1,
                known_leader: outcome.contact.known_leader,
                last_contact: outcome.contact.last_contact,
                filtered_by_acls: outcome.filtered_by_acls,
            };
            Reply::read(meta, go! { "Results": GoValue::list(outcome.results.iter().map(result)) })
        }
    })
}

pub(super) fn operation(sent: &Value<'_>, datacenter: &Str) -> Result<TxnOperation, Error> {
    let types = ["KV", "Node", "Service", "Check", "Session"];
    let mut present = types.into_iter().filter(|name| !sent.field(name).is_nil());
    let (Some(name), None) = (present.next(), present.next()) else {
        return Err("unknown operation type".into());
    };
    let part = sent.field(name);
    let verb = part.text("Verb");
    let unknown = |kind: &str| format!("unknown {kind} operation: {}", sanitize_name(verb));
    let catalog_verb = |kind| CatalogVerb::parse(verb).ok_or_else(|| unknown(kind));
    let row = part.field(name);
    let operation = match name {
        "KV" => TxnOperation::Kv(
            KvVerb::parse(verb).ok_or_else(|| unknown("KV"))?,
            rows::kv_entry(part.field("DirEnt"))?,
        ),
        "Node" => TxnOperation::Node(catalog_verb("node")?, rows::node(row, datacenter)?.into()),
        "Service" => TxnOperation::Service(
            catalog_verb("service")?,
            request::text(part, "Node")?.into(),
            rows::service(row)?.into(),
        ),
        "Check" => TxnOperation::Check(catalog_verb("check")?, rows::check(row)?.into()),
        _ if verb == "delete" => {
            request::require_default_tenancy(row)?;
            TxnOperation::DestroySession(Tenancy::default(), request::required(row, "ID", "ID")?)
        }
        _ => return Err(unknown("session").into()),
    };
    validate_txn_operation(&operation, None)?;
    Ok(operation)
}

fn result(result: &TxnResult) -> GoValue {
    match result {
        TxnResult::Kv(entry) => go! { "KV": encode::kv_entry(entry) },
        TxnResult::Node(node) => go! { "Node": encode::node(node) },
        TxnResult::Service(service) => go! { "Service": rows::service_as_sent(service) },
        TxnResult::Check(check) => go! { "Check": rows::check_as_sent(check) },
    }
}
