//! `consul cluster`: sets up a secure cluster, and manages its join tokens and agent CA.

mod address;
mod defaults;
mod first_tokens;
pub(crate) mod hosts;
mod https;
mod init;
pub(crate) mod inspection;
mod join;
mod leave;
mod local_agent;
pub(crate) mod login;
mod network;
mod pinned_client;
pub(crate) mod remove;
mod restore;
mod rotate_ca;
mod rotate_tokens;
mod settings;
mod setup;
pub(crate) mod token;

pub(crate) use init::Init;
pub(crate) use join::Join;
pub(crate) use leave::Leave;
pub(crate) use rotate_ca::RotateCa;
pub(crate) use rotate_tokens::RotateTokens;

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "cluster",
    synopsis: "Create a secure cluster, and add hosts to it",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Create a cluster with mutual TLS, gossip encryption and ACLs on one host, and add the \
         other hosts with join tokens. The commands write ordinary configuration files, and can be \
         repeated safely.",
        "$ consul cluster init -datacenter east -servers 3",
        "$ consul cluster join TOKEN",
        "Next, check the result with `consul status`, and see `consul help connect` to add services.",
    ],
};
