//! Integration tests that render complete pages from a store.

mod access;
mod decisions;
mod escaping;
mod health;
mod rendered;
mod sample;
mod text;
