//! `consul migrate`: replaces the servers of a Consul cluster, and rolls the replacement back.

mod certificates;
mod check;
mod driver;
pub(crate) mod import;
mod lock;
mod pause;
mod rollback;
mod rollback_step;
mod run;
mod single;
mod status;
mod vault;
mod view;

pub(crate) use check::Check;
pub(crate) use rollback::Rollback;
pub(crate) use run::Run;
pub(crate) use status::Status;

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "migrate",
    synopsis: "Replace the servers of a Consul cluster, or roll back",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Replace the servers of a running Consul cluster with Proconsul, one at a time and without \
         losing an acknowledged write. Client agents, proxies and peers keep running. With ACLs, \
         the commands need acl:write and operator:write.",
        "$ consul migrate check",
        "$ consul migrate run -config-dir /etc/consul.d -install ./install-proconsul -exec ./restart",
        "$ consul migrate rollback -install ./install-consul -exec ./restart",
    ],
};
