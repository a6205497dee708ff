//! `consul catalog`: lists the datacenters, nodes and services in the catalog.

mod datacenters;
mod nodes;
mod services;

pub(crate) use datacenters::Datacenters;
pub(crate) use nodes::Nodes;
pub(crate) use services::Services;

use std::collections::BTreeMap;

use crate::client::Request;
use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "catalog",
    synopsis: "Query the catalog of datacenters, nodes and services",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "List the datacenters, nodes and services registered in the catalog:",
        "$ consul catalog datacenters",
        "$ consul catalog nodes",
        "$ consul catalog services",
    ],
};

const NODE_META_HELP: &str = "Filter by node metadata, in the form key=value. Can be repeated, in \
    which case a node must match all of the pairs.";

/// Adds `-node-meta` filters to a request.
fn with_node_meta<'a>(request: Request<'a>, meta: &BTreeMap<String, String>) -> Request<'a> {
    meta.iter()
        .fold(request, |request, (key, value)| request.query("node-meta", format!("{key}:{value}")))
}
