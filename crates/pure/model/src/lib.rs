//! The cluster's data model: shared types, their validation, and logic that needs no I/O.
//!
//! Each type is defined once. The same struct is stored in the Raft log and snapshots, returned by
//! the HTTP API, and read by the CLI.
//!
//! # Layout
//!
//! - [`catalog`], [`kv`], [`session`], [`prepared_query`], [`txn`]: stored rows and their
//!   operations.
//! - [`name`]: service, node and peer names, and their comparison rules.
//! - [`agent`]: service and check definitions registered with an agent.
//! - [`acl`]: ACL objects, permissions and the authorizer.
//! - [`config_entry`], [`mesh`], [`intention`], [`connect`]: service mesh configuration and the
//!   invariants between entries.
//! - [`peering`], [`service_export`], [`import_quota`]: cluster peering.
//!
//! User input is read with [`syntax::decoder`], which accepts the same key spellings as Consul.
//!
//! # Compatibility
//!
//! JSON follows Consul's format, and validation errors follow its wording. The log and snapshots
//! use named MessagePack, so fields may only be added, and must have defaults. A [`Secret`] is
//! redacted in `Debug` and cannot be serialized as JSON.

mod buffered;
mod full_name;
mod host_id;
mod indexed;
mod label;
mod nullable;
mod protocol;
mod shape;
mod stored_times;
mod string_enum;
mod struct_hash;

mod caller;

pub mod byte_size;
pub mod cluster_time;
pub mod comparison;
pub mod elapsed;
pub mod error_phrase;
pub mod json_size;
pub mod name;
pub mod partitions;
pub mod release;
pub mod secret;
pub mod service_list;
pub mod shuffle;
pub mod tenancy;
pub mod tenancy_version;
pub mod time;

pub mod acl;
pub mod agent;
pub mod agent_ca;
pub mod autopilot;
pub mod catalog;
pub mod certificate;
pub mod change;
pub mod config_entry;
pub mod connect;
pub mod coordinate;
pub mod envoy_extension;
pub mod event;
pub mod free_form;
pub mod import_quota;
pub mod intention;
pub mod join;
pub mod keyring;
pub mod kv;
pub mod member;
pub mod mesh;
pub mod peering;
pub mod prepared_query;
pub mod server_login;
pub mod service_export;
pub mod session;
pub mod standby;
pub mod tunnel;
pub mod txn;

pub use autopilot::AutopilotConfig;
pub use caller::Caller;
pub use catalog::{
    CheckServiceNode, CheckStatus, HealthCheck, MeshGatewayMode, Node, NodeService, ProxyMode,
    ServiceKind, ServiceNode, StoredStatus,
};
pub use config_entry::ConfigEntry;
pub use coordinate::NodeCoordinate;
pub use elapsed::Elapsed;
pub use event::UserEvent;
pub use full_name::{FullName, InvalidFullName};
pub use indexed::Indexed;
pub use keyring::{GossipKey, Keyring};
pub use kv::KvEntry;
pub use mesh::gateway_service::GatewayService;
pub use name::{NodeName, PeerName, ServiceName, Str};
pub use nullable::Nullable;
pub use partitions::{Namespace, Partition};
pub use peering::{Peering, PeeringState, PeeringToken};
pub use prepared_query::PreparedQuery;
pub use protocol::Protocol;
pub use secret::Secret;
pub use service_export::ServiceExport;
pub use service_list::ServiceList;
pub use session::Session;
pub use string_enum::Unrecognized;
pub use syntax::sanitize::{escaped, sanitize_name};
pub use tenancy::{QualifiedName, Scope, Tenancy};
pub use time::Timestamp;
pub use txn::{TxnError, TxnOperation, TxnResult};
