//! Applies `/v1/txn` transactions atomically.

pub(crate) mod catalog;
mod kv;

use model::{TxnError, TxnOperation, TxnResult};

use super::{session, transaction::Transaction};
use crate::{ApplyError, Reply, Store, reply_cache::row_bytes};

/// Approximate size limit for a transaction's results, in bytes, excluding the result of its
/// largest operation. A single operation can therefore return as much as a standalone request, but
/// a transaction cannot multiply that amount.
const MAX_EXTRA_RESULT_BYTES: usize = 16 << 20;
const RESULTS_TOO_LARGE: &str = "the transaction results exceed 16 MiB, not counting the largest operation; read large key \
     trees in separate requests";

/// Result rows of one operation, or its error message.
type OperationResult = Result<Vec<TxnResult>, String>;

/// Applies all operations, continuing after a failure so that every error is reported.
pub(super) fn apply(
    tx: &mut Transaction<'_>,
    operations: &[TxnOperation],
) -> Result<Reply, ApplyError> {
    let mut results = Vec::new();
    let mut errors = Vec::new();
    let mut bytes = 0;
    let mut largest = 0;
    for (position, operation) in operations.iter().enumerate() {
        match apply_operation(tx, operation) {
            Ok(rows) => {
                let size = rows.iter().map(row_bytes).sum::<usize>();
                (bytes, largest) = (bytes + size, largest.max(size));
                if bytes - largest > MAX_EXTRA_RESULT_BYTES {
                    errors.push(TxnError::new(position, RESULTS_TOO_LARGE));
                    break;
                }
                results.extend(rows);
            }
            Err(message) => errors.push(TxnError::new(position, message)),
        }
    }
    if errors.is_empty() { Ok(Reply::Results(results)) } else { Err(ApplyError::Txn(errors)) }
}

fn apply_operation(tx: &mut Transaction<'_>, operation: &TxnOperation) -> OperationResult {
    match operation {
        TxnOperation::Kv(verb, entry) => kv::apply(tx, *verb, entry),
        TxnOperation::Node(verb, node) => catalog::apply_node(tx, *verb, node),
        TxnOperation::Service(verb, node, service) => {
            catalog::apply_service(tx, *verb, node, service)
        }
        TxnOperation::Check(verb, check) => catalog::apply_check(tx, *verb, check),
        TxnOperation::DestroySession(tenancy, id) => {
            session::destroy(tx, tenancy, id);
            Ok(Vec::new())
        }
    }
}

impl Store {
    /// Evaluates a read-only transaction on a copy of the store.
    ///
    /// # Errors
    /// Returns one error per failed operation.
    pub fn read_txn(&self, operations: &[TxnOperation]) -> Result<Vec<TxnResult>, Vec<TxnError>> {
        let mut copy = self.clone();
        let tx = &mut Transaction::new(&mut copy);
        match apply(tx, operations) {
            Ok(Reply::Results(results)) => Ok(results),
            Err(ApplyError::Txn(errors)) => Err(errors),
            // Unreachable: `apply` returns only the two cases above.
            _ => Err(Vec::new()),
        }
    }
}
