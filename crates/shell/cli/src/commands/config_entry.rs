//! `consul config`: manages config entries.

mod delete;
mod entry;
mod history;
mod list;
mod read;
mod rollback;
mod unexported;
mod write;

pub(crate) use delete::Delete;
pub(crate) use history::History;
pub(crate) use list::List;
pub(crate) use read::Read;
pub(crate) use rollback::Rollback;
pub(crate) use write::Write;

use crate::help::HelpPage;
use crate::report::Failure;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "config",
    synopsis: "Manage config entries",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Read and write config entries. Config entries hold cluster-wide configuration, such as \
         the services exported to peers and the intentions between services:",
        "$ consul config write exports.hcl",
        "$ consul config read -kind exported-services -name default",
        "$ consul config list -kind service-intentions",
        "$ consul config rollback -kind exported-services -name default",
        "$ consul config delete -kind exported-services -name default",
    ],
};

/// Returns the value of a required flag, or fails if the value is empty.
fn require_flag<'a>(value: &'a str, flag: &str) -> Result<&'a str, Failure> {
    if value.is_empty() {
        return Err(Failure::new(format!("Must specify the -{flag} parameter")));
    }
    Ok(value)
}
