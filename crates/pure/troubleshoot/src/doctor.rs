//! Parts of `consul doctor`: failing calls grouped by root cause, and who may read a finding.

pub mod caller_header;
pub mod causes;
pub mod harm;
pub mod unobserved;
pub mod unreported;
pub mod visibility;
