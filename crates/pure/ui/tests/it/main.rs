//! Integration tests that render complete pages from a store.

mod access;
mod decisions;
mod health;
mod hostile;
mod rendered;
mod sample;
mod text;
