//! The permissions that commands and transaction operations require. The matches are exhaustive,
//! so a new command does not compile without them. Queries declare their own in [`crate::query`].

mod commands;
mod txn;

pub use txn::TxnVisibility;

#[cfg(test)]
mod tests;
