//! The change feed, which lets a consumer follow a service at a cost proportional to each change.
//!
//! After each command, the touched rows are mapped to the instances that they belong to, and those
//! to their [`InstanceGroup`]s. Each group retains the keys of its recently changed instances, and
//! is itself reported as touched, so that a query needs one dependency for the whole group.
//!
//! A consumer holds only a *cursor*: the index of the store version that it last read. It asks a
//! later version for the keys that have changed since, and reads their current rows. Changes
//! therefore coalesce, and a slow consumer queues nothing. An [`InstanceSet`] is a query result
//! that is maintained in this way.
//!
//! The feed is not part of snapshots, and affects neither the effect of a command nor the rows and
//! index of a result. Servers may therefore retain different lengths of history.

mod group;
mod instance_set;
mod record;
mod row;

pub use group::{InstanceGroup, node_and_id};
pub(crate) use instance_set::Selection;
pub use instance_set::{InstanceChange, InstanceDelta, InstanceSet};
pub(crate) use record::record_changes;
pub use row::Instances;
