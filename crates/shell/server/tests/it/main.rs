//! Integration tests of the server's public API.

mod leader_tasks;
