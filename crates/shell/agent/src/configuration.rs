//! Loading the configuration, watching its files and writing bootstrap config entries.

pub(crate) mod auto_reload;
pub(crate) mod bootstrap_entries;
pub(crate) mod load;
