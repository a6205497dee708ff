//! The files and processes of an agent that `cluster init` or `cluster join` sets up.
//!
//! [`Host`] chooses between the package's layout under systemd and the user's XDG directories.
//! Every file goes through a [`Directory`], which never overwrites, and [`Processes`] starts the
//! agent and the mesh gateway. [`SavedTokens`] holds the tokens that later commands use.

mod account;
mod advice;
mod child;
mod directory;
mod gateway_proxy;
mod join_token;
mod layout;
mod processes;
pub(crate) mod record;
mod registrations;
mod saved_tokens;
mod sidecar;
mod systemd;
mod teardown;

pub(crate) use advice::{NO_AGENT_HINT, token_advice, with_advice};
pub use child::{CHILD_ARGV0, exec_child};
pub(crate) use directory::Directory;
pub(crate) use gateway_proxy::GatewayProxy;
pub(crate) use join_token::JoinTokenSource;
pub(crate) use layout::Host;
pub(crate) use processes::Processes;
pub(crate) use registrations::Registrations;
pub(crate) use saved_tokens::{
    SavedTokens, agent_users, is_agent_at, is_set_up_agent_at, wall_clock,
};
pub(crate) use sidecar::InstalledSidecar;
pub(crate) use systemd::{check_agent_unit, has_packaged_units};
