//! Two clusters talking: the stream between peers as a state machine, what we export, how we
//! import.
//!
//! [`Link`] is one stream. Frames, changes of what is exported, results of imports and the time go
//! in; frames and effects come out. It knows no socket, clock or store: a gRPC task pumps frames,
//! the server carries out effects and answers reads of an [`ExportSource`]. What the store has to
//! do with it is beside it: [`StoreExports`] reads it, [`ImportWriter`] decides what is written to
//! it.
//!
//! What crosses the wire is described in docs/internals/peering-protocol.md, "Messages" and after
//! it.
#![warn(missing_docs)]

mod clip;
mod code;
mod proof;
mod resource;

pub mod identity;
pub mod source;

mod peer_list;
mod pruning;

pub mod export;
pub mod import;

pub mod link;

mod write_attempt;

mod import_writer;
mod store_exports;
mod termination;

pub mod backoff;
pub mod reported_state;

pub mod examination;

pub use backoff::Backoff;
pub use code::Code;
pub use examination::{Facts, Line, examine, peering_command, unused_name};
pub use identity::{ClusterIdentity, ServiceName};
pub use import::{ImportError, ImportRequest};
pub use import_writer::{ImportStep, ImportWriter, ImportWriterOptions};
pub use link::{
    Complaint, Effect, Event, ExportsChanged, Link, LinkOptions, LinkStatus, Role, Ticket, Verified,
};
pub use peer_list::PeerList;
pub use reported_state::{Arrival, StreamRecord, reported_state};
pub use resource::Resource;
pub use source::{ChainTarget, ExportSource};
pub use store_exports::StoreExports;
pub use termination::Termination;
pub use write_attempt::{WriteAttempt, WriteError};
