//! A per-thread buffer pool. A connection holds a buffer only while data is in flight, so idle
//! connections are cheap.

use std::{
    cell::RefCell,
    ops::{Deref, DerefMut},
};

/// Size of a pooled buffer, in bytes. It equals the payload of four maximum-size TLS records.
pub(crate) const BUFFER_SIZE: usize = 64 * 1024;
/// Maximum number of free buffers per thread.
const MAX_POOLED_BUFFERS: usize = 32;

thread_local! {
    static POOL: RefCell<Vec<Box<[u8]>>> = const { RefCell::new(Vec::new()) };
}

/// A pooled buffer of [`BUFFER_SIZE`] bytes with unspecified contents.
#[derive(Debug)]
pub(crate) struct Buffer(Box<[u8]>);

impl Buffer {
    pub(crate) fn acquire() -> Self {
        let pooled = POOL.with_borrow_mut(Vec::pop);
        Self(pooled.unwrap_or_else(|| vec![0; BUFFER_SIZE].into_boxed_slice()))
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let bytes = std::mem::take(&mut self.0);
        // The thread-local pool may already be destroyed during thread exit.
        let _ = POOL.try_with(|free| {
            let mut free = free.borrow_mut();
            if free.len() < MAX_POOLED_BUFFERS {
                free.push(bytes);
            }
        });
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl DerefMut for Buffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.0
    }
}
