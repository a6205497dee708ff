//! The server from the outside.

mod duties;
