//! The store from outside: what is written is read by every later release, and secrets are read by
//! nobody.

mod recorded;
mod rights;
mod samples;
mod secrets;
