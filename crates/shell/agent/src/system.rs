//! Operating system queries: network interfaces, the file descriptor limit and the clock.

pub(crate) mod interfaces;
pub(crate) mod open_files;
pub(crate) mod wall_clock;
