//! Startup options of a client agent's cluster client.

use std::{sync::Arc, time::Duration};

use metrics::Metrics;
use model::{Str, acl::AclSettings};

/// Options of a client agent, derived from its configuration.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    pub node_name: Str,
    /// Lower-case name of the datacenter.
    pub datacenter: Str,
    pub acl: AclSettings,
    /// `acl.token_ttl`: how long a resolved token is used before a server is asked again.
    pub token_ttl: Duration,
    /// `performance.rpc_hold_timeout`: how long a request is retried.
    pub rpc_hold_timeout: Duration,
    /// `limits.rpc_client_timeout`: how long a server may take to answer a read, in addition to the
    /// wait time of a blocking query.
    pub rpc_client_timeout: Duration,
    pub metrics: Arc<Metrics>,
}
