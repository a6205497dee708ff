//! The local registry: this node's services and checks, persisted on disk and synced to the
//! catalog.
//!
//! [`Local`] is the handle. One lock guards the in-memory rows (`registry`) and another the files
//! (`registry_files`). A change is persisted before it is acknowledged and reaches the catalog
//! asynchronously: `partial` computes the commands from the recorded `changes`, or `diff` from a
//! comparison of all rows, and `sync` applies them.

mod error;
mod settings;

mod registry_files;
mod stored;

pub mod records;

mod aliases;
mod changes;
mod deadlines;
mod desired;
mod exposed;
mod id_index;
mod registrant;
mod registry;
mod reserved;
mod tag_override;
mod tenancies;

mod diff;

mod catalog;
mod central;

mod shared;

mod deletion;
mod files;
mod health;
mod maintenance;
mod proxies;
mod register;
mod register_check;
mod report;
mod restart_state;

mod blocked;
mod consul_statuses;
mod open;
mod partial;
mod run;
mod sync;
mod sync_control;
mod written;

pub use catalog::{Catalog, WriteError, WriteResult};
pub use desired::{DesiredCheck, DesiredState};
pub use diff::{CatalogRows, Plan, diff, leave_partition_commands};
pub use error::LocalError;
pub use files::FileRegistrationError;
pub use maintenance::Maintenance;
pub use open::OpenError;
pub use proxies::LocalProxies;
pub use register::RegisterOptions;
pub use registrant::{Author, Registrant};
pub use registry_files::StoreError;
pub use reserved::has_server_id;
pub use settings::{Settings, Source};
pub use shared::Local;
pub use sync_control::{FlushTimeout, SyncControl};

#[cfg(test)]
mod test_catalog;
#[cfg(test)]
mod test_dir;
#[cfg(test)]
mod tests;
