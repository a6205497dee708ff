//! The replicated state store: the state machine behind the Raft log.
//!
//! [`Store`] holds the catalog, KV entries, sessions, ACLs, config entries, the CA and peerings in
//! ordered, copy-on-write tables. A clone is a cheap, immutable version that can be read while
//! later commands apply.
//!
//! # Writes
//!
//! A [`Command`] is wrapped in an [`Envelope`], committed to the log and passed to
//! [`Store::apply`], which returns a [`Reply`] and the [`Touched`] rows. A rejected command leaves
//! the tables unchanged. Retries are deduplicated by [`RequestId`].
//! A command from a client must pass [`validation`] before it is proposed, and its [`cost`] is
//! bounded.
//!
//! # Reads
//!
//! The queries in [`query`] run through a [`Reader`], which records each [`Dependency`] and the
//! result's index. A blocking query reruns when a touched row matches one of its dependencies.
//! The [`feed`] names the instances of a service that have changed, so that only those are reread.
//!
//! # Persistence
//!
//! Raft snapshots are named msgpack. An [`Archive`] is a backup file; Consul's archives can be
//! restored too.
//!
//! # Invariants
//!
//! - Applying is deterministic: the same commands give the same bytes on every server. There is no
//!   clock, randomness or hash-ordered map; the leader's time comes with each command.
//! - A query's index never decreases, and rises whenever its result changes.
//! - Behaviour changes are gated on the cluster's apply version (see [`APPLY_VERSION`]), so that
//!   old logs replay identically.

mod config_index;
mod feed_history;
mod import_state;
mod import_usage;
mod key;
mod key_map;
mod keys;
mod local_counts;
mod migration_state;
mod service_patch;
mod table;
mod tables;
mod tracker;
pub mod tree;
mod tunnel_check;

mod apply_version;
mod command;
pub mod msgpack;

mod apply_error;
mod envelope;
mod reply_cache;
mod store;
pub mod table_view;

pub mod feed;
pub mod peer_groups;

mod apply;
mod backfill;
pub mod cost;
pub mod digest;
mod import_quota;
mod service_copies;
mod snapshot;

pub mod consul_snapshot;
mod framing;
mod source;

mod archive;
mod restored;

mod service_query;

mod execution;
pub mod exports;
pub mod imports;
pub mod query;
pub mod tunnels;

mod acl_warnings;
mod agent_nodes;
mod chain_warnings;
mod history;
mod permissions;
pub mod references;
pub mod restore_report;
pub mod spelling;
mod usage;
pub mod validation;

pub use acl_warnings::acl_warnings;
pub use agent_nodes::AgentNode;
pub use apply::{
    Applied, MAX_IMPORT_BYTES, MAX_PEER_BYTES, awaited_nodes, changes, config_write_error,
    gateway_verification, gossip_keyring, group_membership, host_services, hosts, join, migration,
    node_ids, peer_removals, peering, peering_outages, peering_tombstones, removals, restore,
    restore_access, route_status, tenancy, tombstones,
};
pub use apply_error::{AclApplyError, ApplyError};
pub use apply_version::{
    APPLY_VERSION, CONFIG_HISTORY_VERSION, IMPORT_PATCHES_VERSION, MESH_PORTS_VERSION,
    PEER_GROUPS_VERSION, REMOVALS_VERSION, RUNNING_TIME_VERSION, TERMS_VERSION, TUNNELS_VERSION,
    UNVERIFIED_GATEWAYS_VERSION, VAULT_CA_VERSION, WALL_CLOCK_VERSION, WRITTEN_CA_CONFIG_VERSION,
};
pub use archive::{
    Archive, ArchiveMeta, MAX_ARCHIVE_BYTES, MAX_STATE_BYTES, PreparedArchive, Record,
    write_consul_archive,
};
pub use chain_warnings::chain_warnings;
pub use command::{
    Accepted, AclCommand, CatalogWrite, Command, DEFAULT_NODE_GRACE_MS, GatewayId,
    HostServiceChange, ImportedService, Reply,
};
pub use envelope::{Annotations, Envelope, EnvelopeError, FORMAT, RequestId};
pub use execution::{ExecuteRequest, Executed, ExecutionWatch, matches_criteria};
pub use history::{HistorySize, history_sizes};
pub use key::Key;
pub use keys::session_key;
pub use migration_state::{FreezeStep, Frozen};
pub use permissions::TxnVisibility;
pub use restored::{ArchiveError, Restored, pack_for_log};
pub use service_copies::limit_encoding;
pub use service_query::ServiceQuery;
pub use snapshot::SnapshotError;
pub use source::ArchiveSource;
pub use store::Store;
pub use table::TableId;
pub use tracker::{Dependency, Reader, Touched};
pub use usage::Usage;
