//! The agent: one node's configuration, listeners, local services and checks, and its embedded
//! server.
//!
//! [`load`] builds the configuration and [`Agent::start`] starts the node. The HTTP API is served
//! by another crate, on the returned [`ApiListeners`]. Cluster state is accessed through
//! [`Agent::cluster`].
//!
//! - The [`local_state`] crate persists this node's services and checks and syncs them to the
//!   catalog (anti-entropy).
//! - [`watches`] runs the configured watches.
//! - `gossip` joins the LAN pool, which also carries user events and keyring operations.
//! - `identity` obtains and renews the agent's certificate, and `tls` holds what is in use.
//! - `net` binds the sockets, serves DNS and gRPC, and enforces connection and rate limits.
//! - `ads` admits Envoy's streams, which the `proxy-config` crate serves.
//! - `dataplane` serves the other gRPC calls of workloads without an agent.
//! - `storage` manages the data directory, and `logging` the log files and the audit log.
//!
//! All ports are bound before the data directory is modified. [`Agent::shutdown`] joins the
//! background tasks before it releases the data directory.
//!
//! Large public functions return a `BoxFuture`, because an `async fn` is compiled again in every
//! crate that polls it.

mod ads;
mod agent;
mod agent_tokens;
mod backups;
mod cluster_catalog;
mod configuration;
mod cutover;
mod dataplane;
mod error;
mod events;
mod fire_event;
mod gossip;
mod identity;
mod logging;
mod net;
mod node_partitions;
mod permissions;
mod storage;
mod system;
mod telemetry;
mod tls;

pub mod metrics_backend;
pub mod watches;
pub mod xds_access;

pub use agent::Agent;
pub use agent::diagnosis::call_names::troubleshoot_name;
pub use agent::diagnosis::call_trace::troubleshoot_call;
pub use agent::diagnosis::destination;
pub use agent::diagnosis::doctor::{diagnose_agents, diagnose_cluster};
pub use agent::https::TlsConnection;
pub use agent::keyring::{run_key_operation, skipped_members_warning};
pub use agent::removal::host_removed;
pub use agent_tokens::AgentTokens;
pub use config::AgentTokenKind;
pub use configuration::load::{LoadError, load};
pub use cutover::coordinator::Coordinator;
pub use cutover::relay::ConsulRelay;
pub use dataplane::framing::strip_prefix as strip_grpc_prefix;
pub use dataplane::{log_in, log_out, reject_anonymous};
pub use error::StartError;
pub use events::Events;
pub use gossip::{JoinFailure, LanPool, PoolFailure, wan::WanPool};
pub use logging::audit::{AuditGuard, AuditIdentity, AuditLog};
pub use logging::failures::LoggedFailures;
pub use logging::feed::{LogFeed, LogReader};
pub use logging::file::LogFile;
pub use model::release::COMPATIBLE_VERSION;
pub use net::connections::{ConnectionPermit, Connections, LastRequest};
pub use net::dns::metric::has_served_dns;
pub use net::grpc::admission::to_status;
pub use net::listeners::{ApiListeners, Listener};
pub use net::preface::PrefaceTimeout;
pub use net::rate_limiter::{RateLimited, RateLimiter, Rpc};
pub use permissions::{AgentAction, RegistrationAcl};
pub use serf::{ForceLeaveError, KeyOperation, KeyReport};
pub use system::interfaces::list_interfaces;
pub use telemetry::{Gauge, Labels, MetricNames, ProcessMetric, process_metrics};
pub use tls_files::TlsFileError;

#[cfg(test)]
mod test_recordings;
