//! Checks that this build still speaks the protocols of earlier releases.
//!
//! Rust's field and variant names are the format of RPC messages, log entries and the proxy stream,
//! so a rename compiles, round-trips, and breaks a rolling upgrade. The crate that owns a message
//! calls [`check`], which decodes each release's recorded bytes and encodes the result again.
//! Decoding shows that this build understands the release. Finding every recorded field in the new
//! bytes shows that the release understands this build.
//!
//! `tests/data/protocol/README.md` describes the recordings, and how to add those of a release.

mod compare;
mod generate;
mod recording;

pub use recording::{Format, check, check_json, check_unreleased};
