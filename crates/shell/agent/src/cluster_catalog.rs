//! [`Catalog`] implementation backed by the cluster client. It chooses the token of each request.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use local_state::{
    Author, Catalog, CatalogRows, Local, Registrant, Source, WriteError, WriteResult,
};
use model::{
    Caller, ConfigEntry, Node, NodeName, Scope, Str, Tenancy, mesh::central_config::CachedEntries,
    tenancy::ALL_NAMESPACES, tenancy_version::TenancyVersion,
};
use parking_lot::Mutex;
use server::{ClusterClient, ReadOptions, RpcError};
use state::{ApplyError, Command, gateway_verification::registered_gateways, query};

use crate::AgentTokens;

/// Maximum wait time of the blocking query for config entries.
const MAX_QUERY_WAIT: Duration = Duration::from_secs(600);

/// The index, partitions and callers for which config entries were read.
type EntriesKey = (u64, BTreeSet<Str>, Vec<Caller>);

/// A catalog client for the agent's partition.
#[derive(Debug)]
pub(crate) struct ClusterCatalog {
    cluster: ClusterClient,
    tokens: AgentTokens,
    local: Local,
    /// The config entries that were last read with the tokens of the proxies.
    proxy_entries: Mutex<Option<(EntriesKey, Vec<Arc<ConfigEntry>>)>>,
}

impl ClusterCatalog {
    pub(crate) fn new(cluster: ClusterClient, tokens: AgentTokens, local: Local) -> Self {
        Self { cluster, tokens, local, proxy_entries: Mutex::default() }
    }

    fn registrant_caller(&self, Registrant { source, token }: &Registrant) -> Caller {
        match (token, source) {
            (Some(token), _) => {
                Caller::Client(self.tokens.successor(token).or_else(|| Some(token.clone())))
            }
            (None, Source::File) => self.tokens.file_registration_caller(),
            (None, Source::Api) => self.tokens.caller(None),
        }
    }

    /// Returns the caller for a command, and a second one to try if the first is denied.
    ///
    /// A server's agent goes first, because it has already authorized the registration and needs no
    /// token while it leads. A client agent lends its own token only to its configuration files.
    fn callers(&self, command: &Command, author: &Author) -> (Caller, Option<Caller>) {
        let own = self.tokens.own_caller();
        match author {
            Author::Agent | Author::Removal(None) => (own, None),
            // Write a mesh gateway with the registrant's token and never with the agent's, because
            // the leader decides from the writer's permissions whether the gateway is used.
            Author::Registration(registrant)
                if registrant.source == Source::Api && !registered_gateways(command).is_empty() =>
            {
                (self.registrant_caller(registrant), None)
            }
            Author::Registration(registrant) if own != Caller::Agent => {
                let may_borrow = registrant.source == Source::File && registrant.token.is_none();
                (self.registrant_caller(registrant), may_borrow.then_some(own))
            }
            Author::Registration(registrant) | Author::Removal(Some(registrant)) => {
                (own, Some(self.registrant_caller(registrant)))
            }
        }
    }

    /// Reads the entries that the tokens of the local proxies may see.
    async fn entries_of_proxies(
        &self,
        index: u64,
        partitions: &BTreeSet<Str>,
    ) -> Result<Vec<Arc<ConfigEntry>>, RpcError> {
        let registrants = self.local.proxies().registrants();
        let callers = registrants.iter().map(|registrant| self.registrant_caller(registrant));
        let key: EntriesKey = (index, partitions.clone(), callers.collect());
        if let Some((_, entries)) =
            self.proxy_entries.lock().as_ref().filter(|(old, _)| *old == key)
        {
            return Ok(entries.clone());
        }
        let queries = entry_queries(partitions);
        let mut entries = Vec::new();
        for caller in &key.2 {
            match self.cluster.query(caller, &queries, ReadOptions::STALE).await {
                Ok(read) => entries.extend(read.result.into_value().into_iter().flatten()),
                // The sync of the proxy reports its invalid token.
                Err(error) if error.is_denial() => {}
                Err(error) => return Err(error),
            }
        }
        *self.proxy_entries.lock() = Some((key, entries.clone()));
        Ok(entries)
    }
}

impl Catalog for ClusterCatalog {
    async fn node_rows(&self, node: &str) -> Result<CatalogRows, String> {
        let caller = self.tokens.own_caller();
        let partition = &self.local.node().partition;
        match read_node_rows(&self.cluster, &caller, partition, node).await {
            // Services are synced with their own tokens, even if the agent token is invalid.
            Err(error) if error.is_denial() => {
                Ok(CatalogRows { is_partial: true, ..CatalogRows::default() })
            }
            read => read.map_err(|error| error.to_string()),
        }
    }

    async fn node(&self, node: &str) -> Result<Option<Arc<Node>>, String> {
        let caller = self.tokens.own_caller();
        let scope = Scope::local(&self.local.node().partition);
        // Ask for the empty namespace, which has no instances, so that servers of every release
        // return only the node.
        let query = query::NodeServices { scope, namespace: Str::default(), node: node.into() };
        match self.cluster.query(&caller, &query, ReadOptions::default()).await {
            Ok(read) => Ok(read.result.into_value().map(|(node, _)| node)),
            Err(error) if error.is_denial() => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn central_entries(
        &self,
        partitions: &BTreeSet<Str>,
        last_index: u64,
    ) -> Result<(u64, CachedEntries), String> {
        let queries = entry_queries(partitions);
        let options =
            ReadOptions { min_index: last_index, wait: MAX_QUERY_WAIT, ..ReadOptions::STALE };
        let mut caller = self.tokens.own_caller();
        let mut read = self.cluster.query(&caller, &queries, options).await;
        if read.as_ref().is_err_and(RpcError::is_denial) {
            // Hidden entries also raise the index, so any valid token detects changes.
            caller = Caller::ANONYMOUS;
            read = self.cluster.query(&caller, &queries, options).await;
        }
        let read = read.map_err(|error| error.to_string())?;
        let mut entries = Vec::new();
        if may_be_filtered(&self.cluster, &caller, read.filtered_by_acls) {
            let hidden = self.entries_of_proxies(read.index, partitions).await;
            entries = hidden.map_err(|error| error.to_string())?;
        }
        entries.extend(read.result.into_value().into_iter().flatten());
        Ok((read.index, entries.into_iter().collect()))
    }

    fn has_partition(&self) -> bool {
        self.cluster.require_partition(&self.local.node().partition).is_ok()
    }

    fn tenancy_version(&self, tenancy: &Tenancy) -> Option<TenancyVersion> {
        self.cluster.tenancy_version(tenancy)
    }

    async fn refresh_tenancies(&self) {
        self.cluster.refresh_tenancies().await;
    }

    fn has_acls(&self) -> bool {
        self.cluster.acls_enabled()
    }

    async fn apply(&self, command: Command, author: &Author) -> Result<WriteResult, String> {
        let (first, second) = self.callers(&command, author);
        let second = second.filter(|second| self.has_acls() && *second != first);
        let retry = second.map(|caller| (caller, command.clone()));
        let mut result = self.cluster.sync_catalog(&first, command).await;
        if let Some((caller, command)) =
            retry.filter(|_| result.as_ref().is_err_and(RpcError::is_denial))
        {
            result = self.cluster.sync_catalog(&caller, command).await;
        }
        match result {
            Ok(_) => Ok(Ok(())),
            Err(RpcError::Rejected(rejection)) => Ok(Err(WriteError::Rejected(rejection))),
            // Treat these as rejections of one row. A retry would fail in the same way, and would
            // make every sync fail.
            Err(RpcError::TooLarge(text) | RpcError::InvalidRequest(text)) => {
                Ok(Err(WriteError::Rejected(ApplyError::Registration(text))))
            }
            Err(error) if error.is_denial() => Ok(Err(WriteError::Denied(error.to_string()))),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// Reads a node's rows, including every write that was acknowledged before the call.
pub(crate) async fn read_node_rows(
    cluster: &ClusterClient,
    caller: &Caller,
    partition: &str,
    node: &str,
) -> Result<CatalogRows, RpcError> {
    let scope = Scope::local(partition);
    let namespace = Str::from(ALL_NAMESPACES);
    let node = NodeName::from(node);
    let query = (
        query::NodeServices {
            scope: scope.clone(),
            namespace: namespace.clone(),
            node: node.clone(),
        },
        query::NodeChecks { scope, namespace, node },
    );
    let read = cluster.query(caller, &query, ReadOptions::default()).await?;
    let (found, checks) = read.result.into_value();
    let (node, services) = found.unzip();
    let is_partial = may_be_filtered(cluster, caller, read.filtered_by_acls);
    Ok(CatalogRows { node, services: services.unwrap_or_default(), checks, is_partial })
}

/// Returns `true` if ACLs may have removed rows. The servers never tell the anonymous token.
fn may_be_filtered(cluster: &ClusterClient, caller: &Caller, filtered_by_acls: bool) -> bool {
    filtered_by_acls || cluster.acls_enabled() && *caller == Caller::ANONYMOUS
}

fn entry_queries(partitions: &BTreeSet<Str>) -> Vec<query::ConfigEntryList> {
    let partition_queries = |partition: &Str| {
        let tenancy = Tenancy::all_namespaces(partition);
        CachedEntries::KINDS
            .map(|kind| query::ConfigEntryList { tenancy: tenancy.clone(), kind: kind.into() })
    };
    partitions.iter().flat_map(partition_queries).collect()
}
