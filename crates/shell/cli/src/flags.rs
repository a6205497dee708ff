//! Flag groups shared by several commands.

pub(crate) mod cas;
pub(crate) mod filters;
