//! The importer's interface to the store.
//!
//! An [`ImportPlanner`] reduces a received service to a [`ServicePatch`] with the instances that
//! differ and fit the quotas. [`crate::Command::PatchImported`] applies patches atomically; the
//! leading parts of a large one are first written with [`crate::Command::StageImported`].

pub use crate::{
    apply::import_planner::{
        ImportPlanner, PlannedImport, Withheld, affected_services, has_instance,
    },
    import_quota::{available, total_usage, usage},
    service_patch::ServicePatch,
};
