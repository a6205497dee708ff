//! `consul connect`: the service mesh.

mod ca_current;
mod ca_get_config;
mod ca_set_config;
mod proxy;

pub(crate) use ca_get_config::CaGetConfig;
pub(crate) use ca_set_config::CaSetConfig;
pub(crate) use proxy::Proxy;

use crate::help::Page;

pub(crate) const GROUP: Page = Page {
    path: "connect",
    synopsis: "Looks after the service mesh",
    usage: &["<subcommand> [options] [args]"],
    about: &["Looks after the service mesh.", "$ consul connect ca get-config"],
};

pub(crate) const CA: Page = Page {
    path: "connect ca",
    synopsis: "Looks after the mesh's certificate authority",
    usage: &["<subcommand> [options] [args]"],
    about: &["Looks after the mesh's certificate authority.", "$ consul connect ca get-config"],
};
