//! Integration tests of the store: format compatibility across releases, command permissions,
//! validation and secret redaction.

mod large_entries;
mod permissions;
mod recorded;
mod samples;
mod secrets;
mod validation;
