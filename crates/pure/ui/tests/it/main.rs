//! Whole pages from a whole store.

mod access;
mod decisions;
mod health;
mod hostile;
mod sample;
mod text;
mod written;
