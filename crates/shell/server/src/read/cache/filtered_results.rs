//! ACL-filtered versions of one result, shared by callers whose permissions are equal.

use std::sync::{Arc, Weak};

use model::acl::Authorizer;
use parking_lot::{Mutex, MutexGuard};

/// A filtered result, and whether ACLs removed anything from it. The reference is weak, so a result
/// takes memory only while a reader holds it.
type Slot<T> = Mutex<(Weak<T>, bool)>;

/// The ACL-filtered versions of one unfiltered result, with one slot for each distinct set of
/// permissions in use.
#[derive(Debug)]
pub(crate) struct FilteredResults<T> {
    slots: Mutex<Vec<Entry<T>>>,
}

#[derive(Debug)]
struct Entry<T> {
    permissions: Arc<Authorizer>,
    slot: Arc<Slot<T>>,
}

impl<T> Default for FilteredResults<T> {
    fn default() -> Self {
        Self { slots: Mutex::default() }
    }
}

impl<T> FilteredResults<T> {
    /// Returns the filtered result for `permissions`. Calls `filter` to compute it, unless a caller
    /// with equal rules still holds such a result. `filter` runs under the slot's lock, so
    /// concurrent callers wait instead of repeating the work.
    pub(crate) fn get_or_compute(
        &self,
        permissions: &Arc<Authorizer>,
        filter: impl FnOnce() -> (Arc<T>, bool),
    ) -> (Arc<T>, bool) {
        let slot = self.slot(permissions);
        let mut cached = lock_mutex(&slot);
        if let Some(result) = cached.0.upgrade() {
            return (result, cached.1);
        }
        let (result, is_filtered) = filter();
        *cached = (Arc::downgrade(&result), is_filtered);
        (result, is_filtered)
    }

    fn slot(&self, permissions: &Arc<Authorizer>) -> Arc<Slot<T>> {
        let mut slots = lock_mutex(&self.slots);
        // Drop unused slots. A slot is locked here only if no other thread references it, so this
        // never waits for a running filter.
        slots.retain(|entry| {
            Arc::strong_count(&entry.slot) > 1 || lock_mutex(&entry.slot).0.strong_count() > 0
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

fn lock_mutex<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
