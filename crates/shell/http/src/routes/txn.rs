//! `PUT /v1/txn`.

use agent::Rpc;
use http::StatusCode;
use model::{TxnError, TxnOperation, TxnResult};

use crate::{
    call::Call,
    error::Failure,
    request::{body::Received, decode::txn},
    response::reply::Reply,
    shape::txn::Outcome,
};

const LIMIT: &str = "txn_max_req_len";

/// Applies the operations in the body atomically.
pub(super) async fn transact(call: Call) -> Result<Reply, Failure> {
    let operations = match &call.body {
        Received::Whole(bytes) => txn::read(bytes)?,
        Received::TooLarge { size, limit } => return Err(Failure::too_large(*size, *limit, LIMIT)),
    };
    let (mut wanted, mut errors) = (Vec::new(), Vec::new());
    for (place, operation) in operations.into_iter().enumerate() {
        match operation {
            Ok(mut operation) => {
                require_small(&call, &operation)?;
                txn::settle(&mut operation, call.datacenter(), |names| {
                    call.scope().tenancy_with(names)
                })?;
                wanted.push(operation);
            }
            Err(what) => errors.push(TxnError::new(place, what)),
        }
    }
    if !errors.is_empty() {
        return answered(&call, &Err(errors), None);
    }
    let only_reads = !wanted.iter().any(TxnOperation::is_write);
    let rpc = if only_reads { Rpc::Read("Txn.Read") } else { Rpc::Write("Txn.Apply") };
    call.api.agent().rate_limiter().admit(rpc)?;
    let consistency = call.read_request()?.consistency;
    let outcome = call.cluster().transact(&call.caller, wanted, consistency).await?;
    let is_cut = outcome.as_ref().is_ok_and(|done| done.is_cut);
    let read = only_reads.then(|| (call.cluster().status().leader.is_some(), is_cut));
    answered(&call, &outcome.map(|done| done.results), read)
}

/// Builds the response. `read` is set for a read-only transaction and holds `(known_leader,
/// filtered_by_acls)`.
fn answered(
    call: &Call,
    outcome: &Result<Vec<TxnResult>, Vec<TxnError>>,
    read: Option<(bool, bool)>,
) -> Result<Reply, Failure> {
    let reply = match read {
        None => call.json(&Outcome::of(outcome))?,
        Some((known, is_cut)) => call
            .json(&Outcome::of(outcome).read(known, is_cut))?
            .with_header("x-consul-knownleader", if known { "true" } else { "false" })
            .with_header("x-consul-lastcontact", "0"),
    };
    Ok(if outcome.is_ok() { reply } else { reply.with_status(StatusCode::CONFLICT) })
}

/// Rejects a KV value that exceeds `kv_max_value_size`.
fn require_small(call: &Call, operation: &TxnOperation) -> Result<(), Failure> {
    let TxnOperation::Kv(_, entry) = operation else { return Ok(()) };
    let (size, limit) = (entry.value.len(), call.api.agent().config().limits.kv_max_value_size);
    if size as u64 <= limit {
        return Ok(());
    }
    let text = format!("Value for key {:?} is too large ({size} > {limit} bytes)", entry.key);
    Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, text))
}
