//! The Consul-compatible server: the replicated store and the leader's request handling and
//! background tasks.
//!
//! Agents send queries, commands and operations through a [`ClusterClient`], which authorizes them.
//! Peered clusters connect through [`Server::grpc_routes`]. [`Server`] only constructs and stops
//! the components below; each component owns its state and receives its dependencies at
//! construction.
//!
//! | Component | Owns | Uses, besides `Replica` |
//! |---|---|---|
//! | `Replica` | the Raft node; local reads and commits | |
//! | `AclResolver` | caches of identities and compiled rules | |
//! | `CaManager` | the server certificate, the signing limiter, the Vault client | |
//! | `SessionManager` | TTL timers | |
//! | `LoginManager` | keys of identity providers | `TokenWriter` |
//! | `PeeringManager` | the registry of streams | `CaManager` |
//! | `ProxyStatuses` | the status that agents report for their proxies | |
//! | `QueryEngine` | the result cache, blocked readers | stream and proxy status |
//! | `ServerAdmission` | the cluster secret; the servers that wait for approval | |
//! | `ServerProbe` | this server's description for other servers | `SelfRegistration` |
//! | `Autopilot` | the health of servers; changes to the Raft configuration | `ServerProbe` |
//! | `Standby` | the Raft directories during a migration or a rollback | |
//! | `InitialState` | readiness after the first election | `SelfRegistration`, `CaManager` |
//! | `SnapshotSaver`, `SnapshotRestorer` | concurrency limits | `InitialState`, `PeeringManager` |
//!
//! Two types drive the components: `Executor` with its `OperationRouter` for each request, and
//! `LeaderTasks` for the duration of a term. Components write only through `Replica`, which never
//! forwards. All failures are reported as [`RpcError`].

// Wiring and entry points.
mod cluster_client;
mod local_backend;
mod remote_backend;
mod rpc_service;
mod server;

// Request paths.
mod forward;
mod leader;
mod operation;
mod read;

// Components.
mod acl;
mod agent_ca;
mod archives;
mod ca;
mod initial_state;
mod keyring;
mod membership;
mod peers;
mod proxy_status;
mod sessions;
mod standby;
mod status;

// Modules shared by all components.
mod applications;
mod bounded_cache;
mod client_settings;
mod error;
mod exclusions;
mod key_confirmations;
mod key_index;
mod links;
pub mod mesh_ports;
mod node_dials;
mod options;
mod replica;
mod tasks;
mod write_cost;

pub use acl::{
    AclObject, BeginOidc, BootstrapAcl, Identity, LogIn, LoginCredential, SetAclObject, SetToken,
};
pub use agent_ca::{InspectAgentCa, RotateAgentCa};
pub use applications::dial_local_applications;
pub use archives::{ArchiveUpload, ConsulFormat, RestoreOptions, SaveArchive, SavedArchive};
pub use ca::{SetCa, SetVaultCa, SignLeaf, SignedLeaf};
pub use client_settings::{AutoConfigOptions, ClientSettings};
pub use cluster_client::ClusterClient;
pub use error::RpcError;
pub use key_index::query_for_api;
pub use keyring::{
    ChangeKeyring, KeyringChanged,
    fetch::{FetchKeyring, KeyringOffer},
};
pub use leader::{
    preview::{PlannedWrite, PreviewRequest, PreviewResponse, RejectedWrite},
    request::TxnOutcome,
};
pub use links::{
    AgentCaLink, AgentToken, ClusterLinks, ClusterSecret, Gossip, JoinOutcome, SecretStore,
};
pub use membership::{admission::ApproveServer, quorum_check::confirm_quorum};
pub use node_dials::DialRequest;
pub use operation::{
    AutoConfigure, AutoConfigured, ChangeOwnHost, CreateJoinToken, IssueHostTokens, OwnHostChange,
    RemoveHost, UpdateCoordinate,
};
pub use operation::{
    ChangeIntention, CompareState, InspectRemoval, Operate, Operation, Outcome, RemoveServer,
    RotateHostTokens, RotationAction, SetPreparedQuery, TransferLeadership,
};
pub use options::{Bootstrap, ServerOptions};
pub use peers::operations::{
    AddPeerAccess, DeletePeering, DiagnosePeerings, DialFromGateways, Establish, GenerateToken,
    GeneratedToken, GrantPeerAccess, GrantedPeerAccess, InquireOfPeer, RequestProof,
    RequirePeerGroups, RequirePeeringUpgrade, RetryPeering,
};
pub use peers::{AcceptedStream, LocalPort};
pub use proxy_status::ReportProxies;
pub use raft::OpenError;
pub use read::engine::{Consistency, LeaderContact, QueryResult, ReadOptions, WithMeta};
pub use read::result::{AnyResult, CachedResult, Encodings};
pub use read::rpc_query::{AnyQuery, MAX_BATCH_QUERIES, RpcQuery, TopologyQuery};
pub use remote_backend::{ClientOptions, RpcLimits};
pub use server::Server;
pub use sessions::{CreateSession, RenewSession};
pub use standby::{
    BeginRollback, CancelRollback, ConsulAuthority, Imported, Standby, has_consul_data,
};
pub use status::{ClusterStatus, LocalStatus, ServerHealth, ServerStatus};

#[cfg(test)]
mod forwarding_tests;
#[cfg(test)]
mod test_cluster;
#[cfg(test)]
mod test_recordings;
#[cfg(test)]
mod tests;
