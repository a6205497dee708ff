//! The limit on the memory of cached encodings.

use std::sync::Arc;

use metrics::CacheSize;
use parking_lot::Mutex;

/// The memory that the cached encodings of all results may take. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct EncodingBudget {
    max_bytes: usize,
    used: Arc<Mutex<CacheSize>>,
}

/// One encoding's share of the budget, which is returned on drop.
#[derive(Debug)]
pub(super) struct Permit {
    bytes: usize,
    used: Arc<Mutex<CacheSize>>,
}

impl EncodingBudget {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, used: Arc::default() }
    }

    pub(crate) fn size(&self) -> CacheSize {
        *self.used.lock()
    }

    pub(super) fn take(&self, bytes: usize) -> Option<Permit> {
        let mut used = self.used.lock();
        if bytes > self.max_bytes - used.bytes {
            return None;
        }
        used.entries += 1;
        used.bytes += bytes;
        Some(Permit { bytes, used: Arc::clone(&self.used) })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut used = self.used.lock();
        used.entries -= 1;
        used.bytes -= self.bytes;
    }
}
