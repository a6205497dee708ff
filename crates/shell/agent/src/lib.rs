//! A node: its configuration, its listeners, its local services and checks, and the server inside
//! it.

mod error;
mod load;
mod log_file;

mod audit;
mod auto_reload;
mod bind;
mod bootstrap_entries;
mod catalog_door;
mod connections;
mod coordinate;
mod data_dir;
mod dns_listener;
mod events;
mod fire;
mod grpc;
mod handle;
mod https;
mod interfaces;
mod keyrings;
mod leaves;
mod listen;
mod log_feed;
mod node_id;
mod open_files;
mod own_tokens;
mod partitions;
mod preface;
mod rate_limiter;
mod remote_exec;
mod rights;
mod small_file;
mod socket_files;
mod telemetry;
mod tls_dates;
mod tls_files;
mod wall_clock;

pub use audit::{AuditLog, Audited, Auditor};
pub use config::OwnToken;
pub use connections::{Connections, Seat, Use};
pub use error::StartError;
pub use events::Events;
pub use handle::Agent;
pub use https::Secured;
pub use interfaces::machine_addresses;
pub use keyrings::{KeyChange, Keyrings, Pool, PoolError};
pub use leaves::{Leaf, Leaves};
pub use listen::{ApiListeners, Listener};
pub use load::{LoadError, load};
pub use log_feed::{LogFeed, LogReader};
pub use log_file::LogFile;
pub use model::release::COMPATIBLE_VERSION;
pub use open_files::allow_many_open_files;
pub use own_tokens::OwnTokens;
pub use preface::Prefaced;
pub use rate_limiter::{RateLimited, RateLimiter, Rpc};
pub use rights::Act;
pub use telemetry::{Gauge, Labels, MetricNames, ProcessMetric, process_metrics};
pub use tls_files::TlsFileError;

pub mod checks;
pub mod local;
pub mod metrics_backend;
pub mod watches;
