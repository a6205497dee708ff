//! [`Catalog`] implementation backed by the cluster client.

use std::{collections::BTreeSet, time::Duration};

use model::{
    Caller, Scope, Str, Tenancy, mesh::central_config::CachedEntries, tenancy::ALL_NAMESPACES,
};
use server::{ClusterClient, ReadOptions, RpcError};
use state::{ApplyError, Command, query};

use crate::local::{Catalog, CatalogRows, WriteResult};

/// Maximum wait time of the blocking query for config entries.
const MAX_QUERY_WAIT: Duration = Duration::from_secs(600);

/// A catalog client scoped to one partition.
#[derive(Debug)]
pub(crate) struct ClusterCatalog {
    pub(crate) cluster: ClusterClient,
    /// The agent's partition.
    pub(crate) partition: Str,
}

impl Catalog for ClusterCatalog {
    async fn node_rows(&self, node: &str) -> Result<CatalogRows, String> {
        let scope = Scope::local(&self.partition);
        let (namespace, node) = (Str::from(ALL_NAMESPACES), Str::from(node));
        let query = (
            query::NodeServices {
                scope: scope.clone(),
                namespace: namespace.clone(),
                node: node.clone(),
            },
            query::NodeChecks { scope, namespace, node },
        );
        let read = self.cluster.query(&Caller::Agent, &query, ReadOptions::STALE).await;
        let (found, checks) = read.map_err(|error| error.to_string())?.result.into_value();
        let (node, services) = found.unzip();
        Ok(CatalogRows { node, services: services.unwrap_or_default(), checks })
    }

    async fn central_entries(
        &self,
        partitions: &BTreeSet<Str>,
        last_index: u64,
    ) -> Result<(u64, CachedEntries), String> {
        let partition_queries = |partition: &Str| {
            let tenancy = Tenancy::all_namespaces(partition);
            CachedEntries::KINDS
                .map(|kind| query::ConfigEntryList { tenancy: tenancy.clone(), kind: kind.into() })
        };
        let queries: Vec<_> = partitions.iter().flat_map(partition_queries).collect();
        let options =
            ReadOptions { min_index: last_index, wait: MAX_QUERY_WAIT, ..ReadOptions::STALE };
        let read = self.cluster.query(&Caller::Agent, &queries, options).await;
        let read = read.map_err(|error| error.to_string())?;
        Ok((read.index, read.result.into_value().into_iter().flatten().collect()))
    }

    fn has_partition(&self) -> bool {
        self.cluster.require_partition(&self.partition).is_ok()
    }

    async fn apply(&self, command: Command) -> Result<WriteResult, String> {
        match self.cluster.command(&Caller::Agent, command).await {
            Ok(_) => Ok(Ok(())),
            Err(RpcError::Rejected(rejection)) => Ok(Err(rejection)),
            // Report this as a rejection rather than a retryable error, because a retry would be
            // just as large.
            Err(RpcError::TooLarge(text)) => Ok(Err(ApplyError::Registration(text))),
            Err(error) => Err(error.to_string()),
        }
    }
}
