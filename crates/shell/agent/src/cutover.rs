//! The cutover from Consul's servers, on a standby (docs/internals/migration.md).
//!
//! The `migration` crate decides, `driver` performs its actions, and [`server::Standby`] owns the
//! data directory and the commit.

mod connection;
mod consul_servers;
pub(crate) mod coordinator;
pub(crate) mod driver;
pub(crate) mod relay;
