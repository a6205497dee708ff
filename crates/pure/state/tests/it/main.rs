//! Integration tests of the store: format compatibility across releases, command permissions and
//! secret redaction.

mod recorded;
mod rights;
mod samples;
mod secrets;
