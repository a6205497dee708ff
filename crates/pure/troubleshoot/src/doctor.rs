//! The mesh's part of `consul doctor`: the calls that fail or would fail, grouped by root cause.

pub mod causes;
pub mod harm;
pub mod unobserved;
pub mod unreported;
