//! Operating system services: signals, private files and the process tree.

pub(crate) mod interrupt;
pub(crate) mod private_file;
pub(crate) mod process_tree;
