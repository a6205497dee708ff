//! The server from the outside.

mod leader_tasks;
