//! The replicated store: tables that share structure between versions, commands that make the next
//! version, and queries that are answered at an index and know what they read.
//!
//! **Deterministic**: the same commands give the same bytes on every server. There is no clock, no
//! chance and no map with random order here; the leader's `now` comes with each command.

mod config_index;
mod import_state;
mod key;
mod keys;
mod table;
mod tables;
mod tracker;

mod apply_version;
mod command;
mod msgpack;

mod envelope;
mod refusal;
mod remembered;
mod store;

mod apply;
mod backfill;
mod snapshot;

mod framing;
mod official;
mod source;

mod archive;
mod restored;

mod service_query;

mod execution;
pub mod exports;
pub mod query;

mod acl_warnings;
mod chain_warnings;
mod rights;
mod usage;

pub use acl_warnings::acl_warnings;
pub use apply::{
    Applied, MAX_IMPORT_BYTES, MAX_PEER_BYTES, awaited_nodes, farewell, node_ids, peering, restore,
    tenancy, tombstones,
};
pub use apply_version::{APPLY_VERSION, WALL_CLOCK};
pub use archive::{
    Archive, ArchiveMeta, MAX_ARCHIVE_BYTES, MAX_STATE_BYTES, PreparedArchive, Record,
};
pub use chain_warnings::chain_warnings;
pub use command::{Accepted, AclCommand, Command, ImportedService, NODE_GRACE, Reply};
pub use envelope::{Envelope, FORMAT, RequestId, StoredBytesError};
pub use execution::{Executed, Execution};
pub use key::Key;
pub use refusal::{AclRefusal, Refusal};
pub use restored::{ArchiveError, Restored, pack_for_log};
pub use rights::Sight;
pub use service_query::ServiceQuery;
pub use snapshot::SnapshotError;
pub use source::ArchiveSource;
pub use store::Store;
pub use table::TableId;
pub use tracker::{Dependency, Reader, Touched};
pub use usage::Usage;
