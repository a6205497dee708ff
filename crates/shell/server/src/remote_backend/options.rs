//! Startup options of a client agent's cluster client.

use std::{sync::Arc, time::Duration};

use metrics::Metrics;
use model::{Str, acl::AclSettings};

use crate::ClusterLinks;

/// Options of a client agent, derived from its configuration.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    pub links: ClusterLinks,
    pub node_name: Str,
    /// Lower-case name of the datacenter.
    pub datacenter: Str,
    pub acl: AclSettings,
    /// `acl.token_ttl`: the time for which a resolved token is used before a server is asked again.
    pub token_ttl: Duration,
    /// `performance.rpc_hold_timeout`: the time for which a request is retried.
    pub rpc_hold_timeout: Duration,
    pub limits: RpcLimits,
    pub metrics: Arc<Metrics>,
}

/// Limits on a client agent's requests to the servers. They can change at run time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RpcLimits {
    /// `limits.rpc_rate`, in requests per second; `None` for no limit.
    pub rate: Option<f64>,
    /// `limits.rpc_max_burst`, in requests.
    pub max_burst: u32,
    /// `limits.rpc_client_timeout`: the maximum duration of a read, not counting the wait time of a
    /// blocking query. Zero disables the timeout.
    pub timeout: Duration,
}

impl Default for RpcLimits {
    fn default() -> Self {
        Self { rate: None, max_burst: 1_000, timeout: Duration::from_secs(60) }
    }
}
