//! The permissions that commands and transaction operations require. The matches are exhaustive,
//! so a new command does not compile without them. Queries declare their own in [`crate::query`].

mod of_commands;
mod of_operations;

pub use of_operations::Sight;

#[cfg(test)]
mod tests;
