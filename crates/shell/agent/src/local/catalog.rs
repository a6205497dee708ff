//! What this agent asks of the catalog, and tells it.

use std::{collections::BTreeSet, future::Future};

use model::{Str, mesh::central_config::KnownEntries};
use state::{Command, Refusal};

use super::CatalogRows;

/// The catalog, as keeping it in step needs it.
pub trait Catalog: Send + Sync + 'static {
    /// The catalog's rows of the node called `node`, at least as new as the last command that
    /// [`Self::apply`] confirmed.
    ///
    /// # Errors
    /// Why the catalog cannot be asked now. It is tried again.
    fn node_rows(&self, node: &str) -> impl Future<Output = Result<CatalogRows, String>> + Send;

    /// The entries of some partitions that speak about proxies, with their index. Waits until that
    /// is above `seen`, but not forever.
    ///
    /// # Errors
    /// Why the catalog cannot be asked now. It is tried again.
    fn central_entries(
        &self,
        partitions: &BTreeSet<Str>,
        seen: u64,
    ) -> impl Future<Output = Result<(u64, KnownEntries), String>> + Send;

    /// Whether the agent's partition exists and accepts registrations; as new as
    /// [`Self::node_rows`].
    fn has_partition(&self) -> bool;

    /// Carries out a command. When this returns, it is committed and visible to
    /// [`Self::node_rows`].
    ///
    /// # Errors
    /// Why the command was not carried out now. It is tried again.
    fn apply(&self, command: Command) -> impl Future<Output = Result<Written, String>> + Send;
}

/// The result of a command that reached the catalog: it was carried out or refused.
pub type Written = Result<(), Refusal>;
