//! ACL-filtered versions of one result, shared by callers whose permissions are equal.

use std::sync::{Arc, Weak};

use model::acl::Authorizer;
use parking_lot::Mutex;

use super::{AnyResult, ErasedResult};

/// A filtered result, and whether ACLs removed anything from it. The reference is weak, so a result
/// takes memory only while a reader holds it.
type Slot = Mutex<Option<(Weak<dyn ErasedResult>, bool)>>;

/// The ACL-filtered versions of one unfiltered result, with one slot for each distinct set of
/// permissions in use.
#[derive(Debug, Default)]
pub(crate) struct FilteredResults {
    slots: Mutex<Vec<Entry>>,
    retained: Mutex<Option<(Arc<Authorizer>, Option<AnyResult>)>>,
}

#[derive(Debug)]
struct Entry {
    permissions: Arc<Authorizer>,
    slot: Arc<Slot>,
}

impl FilteredResults {
    /// Returns the filtered result for `permissions`. Calls `filter` to compute it, unless a caller
    /// with equal rules still holds such a result. `filter` runs under the slot's lock, so
    /// concurrent callers wait instead of repeating the work.
    pub(crate) fn get_or_compute(
        &self,
        permissions: &Arc<Authorizer>,
        filter: impl FnOnce() -> (AnyResult, bool),
    ) -> (AnyResult, bool) {
        let slot = self.slot(permissions);
        let mut cached = slot.lock();
        if let Some((result, is_filtered)) = &*cached
            && let Some(result) = result.upgrade()
        {
            return (AnyResult(result), *is_filtered);
        }
        let (result, is_filtered) = filter();
        *cached = Some((Arc::downgrade(&result.0), is_filtered));
        (result, is_filtered)
    }

    /// Like [`Self::get_or_compute`], but retains the version for the most recent permissions even
    /// while no reader holds it. One version suffices for DNS, which uses a single token.
    ///
    /// `None` stands for the unfiltered result. That result owns this cache, so retaining it here
    /// would form a reference cycle.
    pub(crate) fn get_or_retain(
        &self,
        permissions: &Arc<Authorizer>,
        filter: impl FnOnce() -> Option<AnyResult>,
    ) -> Option<AnyResult> {
        let mut retained = self.retained.lock();
        retained.take_if(|(previous, _)| *previous != *permissions);
        retained.get_or_insert_with(|| (Arc::clone(permissions), filter())).1.clone()
    }

    fn slot(&self, permissions: &Arc<Authorizer>) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        // Drop unused slots. A slot is locked here only if no other thread references it, so this
        // never waits for a running filter.
        slots.retain(|entry| {
            Arc::strong_count(&entry.slot) > 1
                || entry.slot.lock().as_ref().is_some_and(|(result, _)| result.strong_count() > 0)
        });
        // The rules are compared in full: a hash collision would leak a result to the wrong token.
        if let Some(entry) = slots.iter().find(|entry| entry.permissions == *permissions) {
            return Arc::clone(&entry.slot);
        }
        let slot = Arc::new(Slot::default());
        slots.push(Entry { permissions: Arc::clone(permissions), slot: Arc::clone(&slot) });
        slot
    }
}
