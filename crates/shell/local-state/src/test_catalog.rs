//! Test catalog, backed by a real store, with failure injection.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use model::{
    CheckStatus, Node, Scope, Str, Tenancy, mesh::central_config::CachedEntries,
    tenancy::default_name, tenancy_version::TenancyVersion,
};
use serde_json::json;
use state::{Command, Envelope, FORMAT, Reply, RequestId, Store, query};

use crate::{Author, Catalog, CatalogRows, Settings, WriteError, WriteResult};

/// Returns settings without a data directory and with scripts disabled.
pub(crate) fn settings() -> Settings {
    let node: Node = serde_json::from_value(json!({
        "ID": "11111111-1111-1111-1111-111111111111", "Node": "alpha-node", "Address": "127.0.0.1",
        "Datacenter": "dc1",
    }))
    .unwrap();
    Settings {
        node,
        data_dir: None,
        checks: config::CheckSettings {
            output_max_size: 4096,
            update_interval: Duration::from_secs(300),
            enable_remote_scripts: false,
            enable_local_scripts: false,
            uses_agent_tls: false,
            server_name: None,
            discards_output: false,
        },
        agent_tls: None,
        sidecar_ports: Some(21_000..=21_255),
        expose_ports: Some(21_500..=21_755),
        central_config: true,
        marks_gateways: false,
    }
}

/// In-memory, single-server catalog.
pub(crate) struct TestCatalog {
    /// The agent's partition.
    pub(crate) partition: Str,
    store: Mutex<(Store, u64)>,
    /// Rows returned until the first command is applied, to simulate a server that has not replayed
    /// its log.
    pub(crate) stale_rows: Mutex<Option<CatalogRows>>,
    /// Number of upcoming commands that will fail.
    pub(crate) remaining_failures: AtomicUsize,
    /// Number of commands that were applied.
    pub(crate) applied: AtomicUsize,
    /// Number of upcoming commands that will be applied, but reported as failed.
    pub(crate) remaining_lost_replies: AtomicUsize,
    /// Number of times that the agent read all of its rows.
    pub(crate) comparisons: AtomicUsize,
    /// Number of the agent's other reads.
    pub(crate) other_reads: AtomicUsize,
    /// Encoded size of the commands that reached the store.
    pub(crate) command_bytes: AtomicUsize,
    /// Enables ACLs: only this token may write, and the agent may read nothing.
    pub(crate) valid_token: Option<&'static str>,
    /// Names of the services that the valid token may no longer write. The empty name is the node.
    pub(crate) revoked: Mutex<Vec<&'static str>>,
    /// Grants the agent token `node:write`, with which it also reads its node.
    pub(crate) agent_may_write: bool,
    /// Grants the agent token `service:read`.
    pub(crate) agent_may_read: bool,
}

impl Default for TestCatalog {
    fn default() -> Self {
        Self {
            partition: default_name(),
            store: Mutex::default(),
            stale_rows: Mutex::default(),
            remaining_failures: AtomicUsize::default(),
            applied: AtomicUsize::default(),
            remaining_lost_replies: AtomicUsize::default(),
            comparisons: AtomicUsize::default(),
            other_reads: AtomicUsize::default(),
            command_bytes: AtomicUsize::default(),
            valid_token: None,
            revoked: Mutex::default(),
            agent_may_write: false,
            agent_may_read: false,
        }
    }
}

impl TestCatalog {
    fn visible_rows(&self, node: &str) -> CatalogRows {
        let rows = self.node_rows(node);
        if self.has_acls() && !self.agent_may_read {
            let node = rows.node.filter(|_| self.agent_may_write);
            return CatalogRows { node, is_partial: true, ..CatalogRows::default() };
        }
        rows
    }

    fn is_revoked(&self, command: &Command) -> bool {
        let Command::Register(registration) = command else { return false };
        let names = registration.checks.iter().map(|check| &check.service_name);
        let mut names = names.chain(registration.service.iter().map(|row| &row.service));
        names.any(|name| self.revoked.lock().unwrap().iter().any(|it| **it == **name))
    }

    /// Returns the ID and status of each of the node's checks.
    pub(crate) fn check_statuses(&self) -> Vec<(String, CheckStatus)> {
        let rows = self.node_rows("alpha-node");
        rows.checks
            .iter()
            .map(|row| (row.check_id.to_string(), row.status.known().unwrap()))
            .collect()
    }

    /// Returns the IDs of the node's services.
    pub(crate) fn service_ids(&self) -> Vec<String> {
        self.node_rows("alpha-node").services.iter().map(|row| row.id.to_string()).collect()
    }

    /// Applies a command directly, simulating a write by another client.
    pub(crate) fn write(&self, command: Command) -> Reply {
        let mut store = self.store.lock().unwrap();
        store.1 += 1;
        let index = store.1;
        let request_id = RequestId(1, index);
        let envelope = Envelope { format: FORMAT, now: 0, request_id, command };
        self.command_bytes.fetch_add(envelope.encode().unwrap().len(), Ordering::SeqCst);
        store.0.apply(index, &envelope).reply
    }

    /// Returns the catalog's rows for `node`.
    pub(crate) fn node_rows(&self, node: &str) -> CatalogRows {
        if let Some(rows) = &*self.stale_rows.lock().unwrap() {
            return rows.clone();
        }
        let store = self.store.lock().unwrap();
        let scope = Scope::local(&self.partition);
        let checks =
            query::NodeChecks { scope: scope.clone(), namespace: "*".into(), node: node.into() };
        let (node, services) = match store.0.query(&query::NodeServices {
            scope,
            namespace: "*".into(),
            node: node.into(),
        }) {
            Some((node, services)) => (Some(node), services),
            None => (None, Vec::new()),
        };
        CatalogRows { node, services, checks: store.0.query(&checks), is_partial: false }
    }
}

impl Catalog for TestCatalog {
    async fn node_rows(&self, node: &str) -> Result<CatalogRows, String> {
        self.comparisons.fetch_add(1, Ordering::SeqCst);
        Ok(self.visible_rows(node))
    }

    async fn node(&self, node: &str) -> Result<Option<Arc<Node>>, String> {
        self.other_reads.fetch_add(1, Ordering::SeqCst);
        Ok(self.visible_rows(node).node)
    }

    async fn central_entries(
        &self,
        partitions: &BTreeSet<Str>,
        last_index: u64,
    ) -> Result<(u64, CachedEntries), String> {
        self.other_reads.fetch_add(1, Ordering::SeqCst);
        let mut ticker = tokio::time::interval(Duration::from_secs(1));
        loop {
            ticker.tick().await;
            let mut index = 0;
            let mut entries = Vec::new();
            for partition in partitions {
                for kind in CachedEntries::KINDS {
                    let tenancy = Tenancy::all_namespaces(partition);
                    let query = query::ConfigEntryList { tenancy, kind: kind.into() };
                    let (rows, changed, _) = self.store.lock().unwrap().0.query_tracked(&query);
                    index = changed.max(index);
                    entries.extend(rows);
                }
            }
            if last_index == 0 || index > last_index {
                return Ok((index.max(1), entries.into_iter().collect()));
            }
        }
    }

    fn has_partition(&self) -> bool {
        self.store.lock().unwrap().0.require_partition(&self.partition).is_ok()
    }

    fn tenancy_version(&self, tenancy: &Tenancy) -> Option<TenancyVersion> {
        Some(query::tenancy_version(&self.store.lock().unwrap().0, tenancy, "test".into()))
    }

    async fn refresh_tenancies(&self) {}

    fn has_acls(&self) -> bool {
        self.valid_token.is_some()
    }

    async fn apply(&self, command: Command, author: &Author) -> Result<WriteResult, String> {
        let token = match author {
            Author::Registration(registrant) | Author::Removal(Some(registrant)) => {
                registrant.token.as_ref().map(|token| token.expose().as_str())
            }
            Author::Agent | Author::Removal(None) => None,
        };
        let is_allowed = token == self.valid_token && !self.is_revoked(&command)
            || self.agent_may_write && !matches!(author, Author::Registration(_));
        if self.has_acls() && !is_allowed {
            return Ok(Err(WriteError::Denied("Permission denied".to_owned())));
        }
        let fails = |remaining_failures: usize| remaining_failures.checked_sub(1);
        if self.remaining_failures.fetch_update(Ordering::SeqCst, Ordering::SeqCst, fails).is_ok() {
            return Err("No cluster leader".to_owned());
        }
        // Yield to other tasks, as a network call would.
        tokio::task::yield_now().await;
        *self.stale_rows.lock().unwrap() = None;
        self.applied.fetch_add(1, Ordering::SeqCst);
        let reply = self.write(command);
        if self
            .remaining_lost_replies
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, fails)
            .is_ok()
        {
            return Err("connection closed".to_owned());
        }
        Ok(reply.into_result().map(drop).map_err(WriteError::Rejected))
    }
}
