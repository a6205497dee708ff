//! The catalog interface used by anti-entropy.

use std::{collections::BTreeSet, future::Future, sync::Arc};

use model::{
    Node, Str, Tenancy, mesh::central_config::CachedEntries, tenancy_version::TenancyVersion,
};
use state::{ApplyError, Command};

use crate::{Author, CatalogRows};

/// Catalog operations needed to sync local state. The caller retries after any `Err`.
pub trait Catalog: Send + Sync + 'static {
    /// Returns the catalog rows of `node`. The result includes the effect of every command for
    /// which [`Self::apply`] has succeeded.
    fn node_rows(&self, node: &str) -> impl Future<Output = Result<CatalogRows, String>> + Send;

    /// Returns only the node's own row, or `None` if it is missing or hidden by ACLs. Has the same
    /// consistency as [`Self::node_rows`].
    fn node(&self, node: &str) -> impl Future<Output = Result<Option<Arc<Node>>, String>> + Send;

    /// Returns the proxy-related config entries of `partitions` and their index. Blocks for a
    /// bounded time until the index exceeds `last_index`.
    fn central_entries(
        &self,
        partitions: &BTreeSet<Str>,
        last_index: u64,
    ) -> impl Future<Output = Result<(u64, CachedEntries), String>> + Send;

    /// Returns `true` if the agent's partition exists and accepts registrations. Has the same
    /// consistency as [`Self::node_rows`].
    fn has_partition(&self) -> bool;

    /// Observes a namespace without waiting. The result may be stale, and is `None` if unknown.
    fn tenancy_version(&self, tenancy: &Tenancy) -> Option<TenancyVersion>;

    /// Makes [`Self::tenancy_version`] current, if a server responds soon.
    fn refresh_tenancies(&self) -> impl Future<Output = ()> + Send;

    /// Returns `true` if ACLs can hide rows or deny commands.
    fn has_acls(&self) -> bool;

    /// Applies a command on behalf of `author`. On success it is committed and visible to
    /// [`Self::node_rows`].
    fn apply(
        &self,
        command: Command,
        author: &Author,
    ) -> impl Future<Output = Result<WriteResult, String>> + Send;
}

/// Result of a command that reached the catalog: applied or rejected.
pub type WriteResult = Result<(), WriteError>;

/// The reason why the catalog did not apply a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteError {
    Rejected(ApplyError),
    /// The token is unknown or lacks a permission. Holds the server's message.
    Denied(String),
}
