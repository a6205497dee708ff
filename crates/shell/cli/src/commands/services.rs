//! `consul services`: registers services with the local agent and exports them to peers.

mod definition;
mod deregister;
mod export;
mod exported_services;
mod imported_services;
mod register;
mod unexport;

pub(crate) use deregister::Deregister;
pub(crate) use export::Export;
pub(crate) use exported_services::ExportedServices;
pub(crate) use imported_services::ImportedServices;
pub(crate) use register::Register;
pub(crate) use unexport::Unexport;

use crate::help::HelpPage;
use crate::report::Failure;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "services",
    synopsis: "Register services and export them to peers",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Register or deregister services on the local agent:",
        "$ consul services register web.json",
        "$ consul services deregister web.json",
        "Export a service to a peer, and list the exported services:",
        "$ consul services export -name web -consumer-peers cluster-02",
        "$ consul services exported-services",
    ],
};

const FORMAT_HELP: &str = "Output format: pretty (default) or json.";

/// Returns `true` if `-format` selects JSON. An empty value means the default.
fn is_json_format(format: &str) -> Result<bool, Failure> {
    match format {
        "" | "pretty" => Ok(false),
        "json" => Ok(true),
        _ => Err(Failure::new("Invalid format, valid formats are {pretty|json}")),
    }
}
