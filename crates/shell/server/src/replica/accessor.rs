//! The token that the record of changes names for the commands of an operation.
//!
//! An operation commits through many components, so its accessor is task-local instead of an
//! argument. Leader tasks and peering streams run outside any scope, and have none.

use model::Str;

tokio::task_local! {
    static ACCESSOR: Option<Str>;
}

/// Attributes the commands that `work` commits to `accessor`. It does not cover spawned tasks.
pub(crate) fn attribute_to<F: Future>(
    accessor: Option<Str>,
    work: F,
) -> impl Future<Output = F::Output> {
    ACCESSOR.scope(accessor, work)
}

pub(super) fn current() -> Option<Str> {
    ACCESSOR.try_with(Clone::clone).ok().flatten()
}
