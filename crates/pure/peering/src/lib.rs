//! The cluster peering replication protocol, as sans-I/O state machines.
//!
//! Two peered clusters share one bidirectional gRPC stream, on which each side exports its services
//! and imports the other's. This crate has no sockets, clocks or Raft. The server's gRPC task moves
//! frames, supplies the time and carries out the effects.
//!
//! - [`Link`] is one stream. It consumes frames, export changes, import results and timer events,
//!   and produces frames and [`Effect`]s.
//! - Export: the link reads current data through an [`ExportSource`], which [`StoreExports`]
//!   implements on the state store, and [`export`] builds the payloads. [`ExportCache`] encodes
//!   each instance once for all links.
//! - Import: [`import`] validates untrusted payloads into [`ImportRequest`]s, and [`ImportWriter`]
//!   plans the Raft commands for them. A resource is acknowledged only after it is committed.
//! - Lifecycle: [`Backoff`] schedules redials, [`Termination`] tells a peer about a deletion, and
//!   [`reported_state()`] derives the state shown by the API.
//!
//! The stream is compatible with Consul. Between two Proconsul clusters, heartbeats also carry
//! proofs: digests with which the importer verifies that its copy is complete. Services then travel
//! as [`delta`]s.
//!
//! The wire format is described in docs/internals/peering-protocol.md, from "Messages" onwards.

mod code;
mod proof;
mod removals;
mod resource;
mod truncate;

pub mod delta;
pub mod identity;
pub mod source;

mod peer_list;
mod pruning;

pub mod export;
pub mod import;

mod encoded;
mod resume;

pub mod link;

mod write_attempt;

mod export_cache;
mod export_view;
mod outbound;
mod store_route;

mod import_writer;
mod store_exports;
mod termination;

pub mod backoff;
pub mod reported_state;
pub mod takeover;

mod rejection;

pub use backoff::Backoff;
pub use code::Code;
pub use encoded::EncodedService;
pub use export::hidden::{hides_instances, is_withheld};
pub use export_cache::{ExportCache, ExportJob};
pub use identity::{ClusterIdentity, WireName};
pub use import::{ImportError, ImportRequest};
pub use import_writer::{AllowList, ImportStep, ImportWriter, ImportWriterOptions};
pub use link::{
    Effect, Event, ExportsChanged, InquiryEffect, InquiryError, Link, LinkOptions, LinkStatus,
    MAX_OPEN_INQUIRIES, NackRecord, RemovalStatus, Role, Ticket, VerifiedProof,
};
pub use peer_list::PeerList;
pub use rejection::classify_rejection;
pub use reported_state::{ConnectEvent, StreamRecord, reported_state};
pub use resource::Resource;
pub use resume::StoredServices;
pub use source::{CacheLease, ChainTarget, ExportSource, Listing, MeshRoute};
pub use store_exports::StoreExports;
pub use store_route::{Export, best_status, target_name, used_resolvers};
pub use termination::Termination;
pub use write_attempt::{WriteAttempt, WriteError};
