//! Operating system queries: directories, network interfaces, the descriptor limit and the clock.

pub(crate) mod directory;
pub(crate) mod host_id;
pub(crate) mod interfaces;
pub(crate) mod open_files;
pub(crate) mod wall_clock;
