//! `PUT /v1/txn`: atomic transactions.

use agent::Rpc;
use http::StatusCode;
use model::{TxnError, TxnOperation, TxnResult, txn::CatalogVerb};
use server::LeaderContact;

use crate::{
    call::Call,
    error::HttpError,
    request::{body::ReceivedBody, decode::txn, subject},
    response::reply::Reply,
    routes::config::references,
    shape::txn::TxnResponseBody,
};

const LIMIT_SETTING: &str = "txn_max_req_len";

/// Applies the operations in the body atomically.
pub(super) async fn transact(call: Call) -> Result<Reply, HttpError> {
    let operations = match &call.body {
        ReceivedBody::Complete(bytes) => txn::read(bytes)?,
        ReceivedBody::TooLarge { size, limit } => {
            return Err(HttpError::too_large(*size, *limit, LIMIT_SETTING));
        }
    };
    let (mut valid, mut errors) = (Vec::new(), Vec::new());
    for (index, operation) in operations.into_iter().enumerate() {
        match operation {
            Ok(mut operation) => {
                check_value_size(&call, &operation)?;
                let scope = call.scope().about(|| subject::of_operation(&operation));
                txn::fill_defaults(&mut operation, call.datacenter(), |names| {
                    scope.tenancy_with_body(names)
                })?;
                valid.push(operation);
            }
            Err(message) => errors.push(TxnError::new(index, message)),
        }
    }
    if !errors.is_empty() {
        return outcome_reply(&call, &Err(errors), None);
    }
    let is_read_only = !valid.iter().any(TxnOperation::is_write);
    let rpc = if is_read_only { Rpc::Read("Txn.Read") } else { Rpc::Write("Txn.Apply") };
    call.api.agent().rate_limiter().admit(rpc)?;
    let consistency = call.read_options()?.consistency;
    let written = valid.iter().filter_map(|operation| match operation {
        TxnOperation::Service(CatalogVerb::Set | CatalogVerb::Cas, _, instance) => {
            Some(&**instance)
        }
        _ => None,
    });
    let referenced: Vec<_> = written.flat_map(references::of_instance).collect();
    let outcome = call.cluster().transact(&call.caller, valid, consistency).await?;
    let filtered_by_acls = outcome.as_ref().is_ok_and(|applied| applied.filtered_by_acls);
    let contact = || match &outcome {
        Ok(applied) => applied.contact,
        Err(_) => LeaderContact {
            known_leader: call.cluster().known_status().leader.is_some(),
            ..LeaderContact::CURRENT
        },
    };
    let read = is_read_only.then(|| (contact(), filtered_by_acls));
    let referenced = if outcome.is_ok() { referenced } else { Vec::new() };
    let reply = outcome_reply(&call, &outcome.map(|applied| applied.results), read)?;
    Ok(Box::pin(references::warn(&call, referenced, reply)).await)
}

/// Builds the response. `read` is set for a read-only transaction and holds `(contact,
/// filtered_by_acls)`.
fn outcome_reply(
    call: &Call,
    outcome: &Result<Vec<TxnResult>, Vec<TxnError>>,
    read: Option<(LeaderContact, bool)>,
) -> Result<Reply, HttpError> {
    let reply = match read {
        None => call.json(&TxnResponseBody::new(outcome))?,
        Some((contact, filtered_by_acls)) => call
            .json(&TxnResponseBody::new(outcome).with_read_meta(contact, filtered_by_acls))?
            .with_header(
                "x-consul-knownleader",
                if contact.known_leader { "true" } else { "false" },
            )
            .with_header("x-consul-lastcontact", &contact.last_contact.as_millis().to_string()),
    };
    Ok(if outcome.is_ok() { reply } else { reply.with_status(StatusCode::CONFLICT) })
}

/// Rejects a KV value that exceeds `kv_max_value_size`.
fn check_value_size(call: &Call, operation: &TxnOperation) -> Result<(), HttpError> {
    let TxnOperation::Kv(_, entry) = operation else { return Ok(()) };
    let (size, limit) = (entry.value.len(), call.api.agent().config().limits.kv_max_value_size);
    if size as u64 <= limit {
        return Ok(());
    }
    let text = format!("Value for key {:?} is too large ({size} > {limit} bytes)", entry.key);
    Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, text))
}
