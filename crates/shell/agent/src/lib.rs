//! A node: its configuration, its listeners, its local services and checks, and the server inside
//! it.

mod agent;
mod agent_tokens;
mod configuration;
mod error;
mod events;
mod fire_event;
mod leaf_certs;
mod logging;
mod net;
mod permissions;
mod remote_exec;
mod storage;
mod system;
mod telemetry;
mod tls;

pub mod checks;
pub mod local;
pub mod metrics_backend;
pub mod watches;

pub use agent::Agent;
pub use agent::https::Secured;
pub use agent_tokens::OwnTokens;
pub use config::OwnToken;
pub use configuration::load::{LoadError, load};
pub use error::StartError;
pub use events::Events;
pub use leaf_certs::{Leaf, Leaves};
pub use logging::audit::{AuditLog, Audited, Auditor};
pub use logging::feed::{LogFeed, LogReader};
pub use logging::file::LogFile;
pub use model::release::COMPATIBLE_VERSION;
pub use net::connections::{Connections, Seat, Use};
pub use net::listeners::{ApiListeners, Listener};
pub use net::preface::Prefaced;
pub use net::rate_limiter::{RateLimited, RateLimiter, Rpc};
pub use permissions::{Act, RegistrationAcl};
pub use storage::keyrings::{KeyChange, Keyrings, Pool, PoolError};
pub use system::interfaces::machine_addresses;
pub use system::open_files::allow_many_open_files;
pub use telemetry::{Gauge, Labels, MetricNames, ProcessMetric, process_metrics};
pub use tls::files::TlsFileError;
