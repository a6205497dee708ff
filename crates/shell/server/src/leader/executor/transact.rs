//! Transaction authorization and execution. Each operation is authorized separately; any write
//! sends the whole transaction through the log, unless no write requires a permission.

use std::sync::Arc;

use model::{Caller, TxnError, TxnOperation, TxnResult, acl::Authorizer};
use state::{
    Accepted, ApplyError, Command, Store, TxnVisibility, query::AclVisible, spelling::Extent,
};

use super::Executor;
use crate::{
    Identity, LeaderContact, RpcError, TxnOutcome,
    leader::request::{Submission, TxnResponse},
};

impl TxnOutcome {
    pub(super) fn filtered(
        mut results: Vec<TxnResult>,
        filtered_by_acls: bool,
        identity: &Identity,
    ) -> Self {
        let total = results.len();
        results.retain(|row| {
            identity.authorizer().is_none_or(|authorizer| row.is_visible_to(authorizer))
        });
        let filtered_by_acls = filtered_by_acls || results.len() < total;
        Self {
            filtered_by_acls: filtered_by_acls && identity.token().is_some(),
            results,
            contact: LeaderContact::CURRENT,
        }
    }
}

/// The operations of a transaction that are executed for a caller. Operations on rows that the
/// caller cannot read are left out, because their failure would reveal whether a hidden row exists.
struct VisibleOperations {
    operations: Vec<TxnOperation>,
    /// Index of each operation in the original request.
    original_indexes: Vec<u32>,
    /// "Not found" errors for operations on rows that are hidden from the caller.
    absent_errors: Vec<TxnError>,
}

impl VisibleOperations {
    fn new(all: Vec<TxnOperation>, store: &Store, identity: &Identity) -> Self {
        let mut visible = Self {
            operations: Vec::new(),
            original_indexes: Vec::new(),
            absent_errors: Vec::new(),
        };
        for (position, operation) in (0..).zip(all) {
            let visibility =
                |authorizer: &Arc<Authorizer>| store.txn_visibility(&operation, authorizer);
            match identity.authorizer().map_or(TxnVisibility::Visible, visibility) {
                TxnVisibility::Visible => {
                    visible.operations.push(operation);
                    visible.original_indexes.push(position);
                }
                TxnVisibility::Absent => {
                    let errors = Store::default().read_txn(&[operation]).err().unwrap_or_default();
                    let at_position = |error| TxnError { op_index: position, ..error };
                    visible.absent_errors.extend(errors.into_iter().map(at_position));
                }
                TxnVisibility::Denied => {}
            }
        }
        visible
    }
}

impl Executor {
    /// Authorizes each operation, then runs the transaction. A read-only transaction bypasses the
    /// Raft log.
    pub(crate) async fn run_txn(
        &self,
        caller: &Caller,
        submission: Submission,
        operations: Vec<TxnOperation>,
    ) -> Result<TxnResponse, RpcError> {
        let (count, writes) = (operations.len(), operations.iter().any(TxnOperation::is_write));
        let identity = self.acl.resolve(caller)?;
        let store = self.replica.store();
        let mut is_unprivileged = self.replica.options().acl.enabled;
        let forbidden: Vec<TxnError> = operations
            .iter()
            .enumerate()
            .filter_map(|(position, operation)| {
                let required = store.txn_operation_permissions(operation);
                is_unprivileged &= !operation.is_write() || required.is_unconditional();
                let error = self
                    .acl
                    .authorize_spellings(caller, &identity, &required, Extent::Instance)
                    .and_then(|()| super::confinement::check_operation(&identity, operation))
                    .err()?;
                Some(TxnError::new(position, error))
            })
            .collect();
        if !forbidden.is_empty() {
            return Ok(Err(forbidden));
        }
        let VisibleOperations { operations, original_indexes, absent_errors } =
            VisibleOperations::new(operations, &store, &identity);
        let filtered_by_acls = original_indexes.len() + absent_errors.len() < count;
        let renumbered = |mut errors: Vec<TxnError>| {
            for error in &mut errors {
                let position = usize::try_from(error.op_index)
                    .ok()
                    .and_then(|index| original_indexes.get(index));
                error.op_index = position.copied().unwrap_or(error.op_index);
            }
            errors
        };
        if !absent_errors.is_empty() {
            // The transaction fails and is not committed. Evaluate the visible operations anyway,
            // so that the response lists every error.
            let mut errors = store.read_txn(&operations).map_or_else(renumbered, |_| Vec::new());
            errors.extend(absent_errors);
            errors.sort_by_key(|error| error.op_index);
            return Ok(Err(errors));
        }
        if !writes {
            let read = store.read_txn(&operations).map_err(renumbered);
            return Ok(read.map(|rows| TxnOutcome::filtered(rows, filtered_by_acls, &identity)));
        }
        let command = Command::Txn(operations);
        crate::write_cost::check(&self.replica, &command)?;
        let command = self.as_unverified(caller, &command).map_or(command, |it| *it);
        let accessor = self.acl.accessor_for(caller, &command);
        let tried = if is_unprivileged {
            self.try_unprivileged(caller, submission.id, &command).await.transpose()
        } else {
            None
        };
        let result = match tried {
            Some(result) => result,
            None => {
                let repeated_after = submission.repeated_after();
                self.replica.commit_attempt(submission.id, repeated_after, &command, accessor).await
            }
        };
        match result {
            Ok(Accepted::Results(results)) => {
                Ok(Ok(TxnOutcome::filtered(results, filtered_by_acls, &identity)))
            }
            Ok(_) => Err(RpcError::Internal(
                "the transaction returned no results; please report this bug".into(),
            )),
            Err(RpcError::Rejected(ApplyError::Txn(errors))) => Ok(Err(renumbered(errors))),
            Err(error) => Err(error),
        }
    }
}
