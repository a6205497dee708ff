//! Replaces the process of a running proxy without closing a port or a connection.
//!
//! The first process runs a [`Supervisor`] until the proxy stops, so the PID that systemd, a shell
//! or a container runtime waits for never changes. Every process, including the first, runs a
//! [`Worker`], which executes the supervisor's requests:
//!
//! ```text
//! old: share sockets ─────────────────────► Yielding ─────────────────────► Retired
//! new:               Starting ─► configured          ─► tunnels ─► Active
//! ```
//!
//! After a failure, the old process becomes active again and the new one retires. Sockets pass only
//! between the supervisor and its children. See `docs/internals/proxy-config.md`.

mod channel;
mod control;
mod process;
mod supervisor;
mod worker;

pub use self::{control::request_reload, supervisor::Supervisor, worker::Worker};
