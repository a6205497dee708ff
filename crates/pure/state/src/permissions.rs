//! Determines the ACL permissions that commands and transaction operations require. The `match`
//! expressions are exhaustive, so a new command does not compile until its permissions are
//! declared. Queries declare their permissions in [`crate::query`].

mod commands;
mod trial;
mod txn;

pub use txn::TxnVisibility;

#[cfg(test)]
mod tests;
