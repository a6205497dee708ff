//! The replicated log under the state store, built on openraft.
//!
//! [`Consensus`] is the only handle. A write is a [`state::Command`] passed to
//! [`Consensus::propose`], which returns once the entry is durable on a quorum and applied.
//! Applying produces a new immutable [`state::Store`]. The new store is published in a fixed order:
//!
//! 1. The pointer that [`Consensus::store`] loads is swapped.
//! 2. The [`watch`] registrations of blocking queries are woken.
//! 3. Each [`Subscription`] and [`TableWatch`] is notified.
//! 4. The proposer receives its reply.
//!
//! A woken reader therefore always sees the change that woke it, and a client always reads its own
//! write.
//!
//! ACLs, RPC forwarding and leader tasks are outside this crate. A server that is not the leader
//! rejects proposals, and the caller decides whether to try another server.
//!
//! | Modules | Role |
//! |---|---|
//! | `propose`, `agreement` | back pressure, the agreed command version |
//! | `leadership`, `freshness`, `supervisor`, `timers` | the lease, the age of state, heartbeats |
//! | `transport`, `message`, `network`, `inbound` | messages between servers |
//! | `identity`, `membership`, [`recovery`] | server and cluster IDs, the configuration |
//! | `lineage`, `adoption` | following a recovery that other servers have made |
//! | `history`, `fork`, `sole_voter` | one history, also after a server returns with old files |
//! | `log`, `stored` | segment files with group commit, and their record format |
//! | `machine`, `published`, [`watch`] | the state machine and change notification |
//! | `snapshot`, `compaction`, `reclaim` | snapshots, log truncation, freeing disk space |
//! | `comparison` | comparing the servers' state, and repairing one that differs |
//! | `scrub`, `kept` | finding and rewriting damaged files; the files that repairs leave |
//! | `failure` | read-only mode while the disk is full or failing |
//! | [`rt`], [`clock`] | tasks, timers, clocks and randomness, replaceable by a simulator |
//!
//! No openraft type appears in the public interface.

mod consensus;

mod identity;
mod timers;
mod transport;
mod types;

mod stored;
mod version;

pub mod records;
pub mod recovery;

mod fsm_metrics;
mod history;
mod kept;
mod lineage;
mod log;
mod machine;
mod message;
mod network;
mod published;
mod reclaim;
mod skew;
mod snapshot;
mod snapshot_file;

mod adoption;
mod agreement;
mod compaction;
mod comparison;
mod fork;
mod freshness;
mod inbound;
mod leader_time;
mod leadership;
mod membership;
mod options;
mod propose;
mod scrub;
mod sole_voter;
mod start;
mod supervisor;
mod version_limit;

mod error;
mod failure;

pub mod clock;
pub mod rt;
pub mod watch;

pub use consensus::{
    Consensus, Counters,
    cluster::{RaftStats, ReadMode},
    comparison::Comparisons,
    seed::SeedError,
};
pub use error::{MembershipError, NotReady, OpenError, ProposeError};
pub use failure::Health;
pub use identity::{ClusterId, RaftIdentity, ServerInfo};
pub use leadership::Leadership;
#[cfg(any(test, feature = "test-util"))]
pub use log::simulated_disk::SimulatedDisk;
pub use membership::ReplicationStatus;
pub use options::{COMMAND_OVERHEAD_BYTES, MAX_COMMAND_BYTES, STANDBY_DIRECTORY};
pub use options::{Options, SnapshotSchedule, Storage, UpgradeHook};
pub use published::{Change, CommittedBatch, Subscription, TableWatch};
pub use snapshot_file::read_snapshot_file;
pub use transport::{Channel, Transport, TransportError};

#[cfg(test)]
mod tests;
