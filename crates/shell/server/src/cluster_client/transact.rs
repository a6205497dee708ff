//! Transaction authorization and execution. Each operation is authorized separately; any write
//! sends the whole transaction through the log.

use std::sync::Arc;

use model::{Caller, TxnError, TxnOperation, TxnResult, acl::Authorizer};
use raft::rt;
use state::{Accepted, Command, Refusal, Sight, Store, query::AclVisible};

use crate::{Consistency, Identity, RpcError, acl::AclResolver, replica::Replica};

/// The result of a successful transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transacted {
    /// The rows that the caller may see.
    pub results: Vec<TxnResult>,
    /// Set if ACLs removed rows. Never set for anonymous callers.
    pub is_cut: bool,
}

impl Transacted {
    fn seen(mut results: Vec<TxnResult>, is_cut: bool, identity: &Identity) -> Self {
        let all = results.len();
        results.retain(|row| identity.rights().is_none_or(|rights| row.is_visible_to(rights)));
        let is_cut = is_cut || results.len() < all;
        Self { is_cut: is_cut && identity.token().is_some(), results }
    }
}

/// The operations to execute for a caller that cannot read every row. The others are withheld,
/// because their failure would reveal whether a hidden row exists.
struct Told {
    operations: Vec<TxnOperation>,
    /// Index of each operation in the original request.
    places: Vec<u32>,
    /// The errors of operations whose rows do not exist for the caller.
    absent: Vec<TxnError>,
}

impl Told {
    fn of(all: Vec<TxnOperation>, store: &Store, identity: &Identity) -> Self {
        let mut told = Self { operations: Vec::new(), places: Vec::new(), absent: Vec::new() };
        for (place, operation) in (0..).zip(all) {
            let sight = |rights: &Arc<Authorizer>| store.sight_of(&operation, rights);
            match identity.rights().map_or(Sight::Clear, sight) {
                Sight::Clear => {
                    told.operations.push(operation);
                    told.places.push(place);
                }
                Sight::Absent => {
                    let errors = Store::default().read_txn(&[operation]).err().unwrap_or_default();
                    let here = |error| TxnError { op_index: place, ..error };
                    told.absent.extend(errors.into_iter().map(here));
                }
                Sight::Nothing => {}
            }
        }
        told
    }
}

/// Authorizes each operation, then runs the transaction: through the log only if it writes.
pub(super) async fn execute(
    replica: &Replica,
    acl: &AclResolver,
    caller: &Caller,
    operations: Vec<TxnOperation>,
    consistency: Consistency,
) -> Result<Result<Transacted, Vec<TxnError>>, RpcError> {
    let (count, writes) = (operations.len(), operations.iter().any(TxnOperation::is_write));
    if writes || consistency != Consistency::Stale {
        replica.ready_soon().await?;
    }
    let identity = acl.resolve(caller)?;
    let store = replica.store();
    let forbidden: Vec<TxnError> = operations
        .iter()
        .enumerate()
        .filter_map(|(place, operation)| {
            let refusal = identity.permit(caller, &store.required_for(operation)).err()?;
            Some(TxnError::new(place, refusal))
        })
        .collect();
    if !forbidden.is_empty() {
        return Ok(Err(forbidden));
    }
    let Told { operations, places, absent } = Told::of(operations, &store, &identity);
    let is_cut = places.len() + absent.len() < count;
    let renumbered = |mut errors: Vec<TxnError>| {
        for error in &mut errors {
            let place = usize::try_from(error.op_index).ok().and_then(|at| places.get(at));
            error.op_index = place.copied().unwrap_or(error.op_index);
        }
        errors
    };
    if !absent.is_empty() {
        // Nothing is executed, but the response lists every error.
        let mut errors = store.read_txn(&operations).map_or_else(renumbered, |_| Vec::new());
        errors.extend(absent);
        errors.sort_by_key(|error| error.op_index);
        return Ok(Err(errors));
    }
    if !writes {
        let read = store.read_txn(&operations).map_err(renumbered);
        return Ok(read.map(|rows| Transacted::seen(rows, is_cut, &identity)));
    }
    match replica.commit(rt::request_id(), Command::Txn(operations)).await {
        Ok(Accepted::Results(results)) => Ok(Ok(Transacted::seen(results, is_cut, &identity))),
        Ok(_) => Err(RpcError::Internal("the transaction has no results; please report it".into())),
        Err(RpcError::Rejected(Refusal::Txn(errors))) => Ok(Err(renumbered(errors))),
        Err(error) => Err(error),
    }
}
