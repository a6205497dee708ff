//! `consul snapshot`: saves, restores and inspects snapshots of the cluster's state.

mod decode;
mod inspect;
mod restore;
mod save;
pub(super) mod source;
mod verifier;

pub(crate) use decode::Decode;
pub(crate) use inspect::Inspect;
pub(crate) use restore::Restore;
pub(crate) use save::Save;

use crate::help::HelpPage;
use crate::report::Failure;
use crate::subcommand::Invocation;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "snapshot",
    synopsis: "Save, restore and inspect snapshots of the cluster state",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Back up and restore the state of the servers: the catalog, KV data, config entries, \
         peerings, certificates, sessions and ACL tokens. A snapshot contains all of the \
         cluster's secrets, so store it securely.",
        "$ consul snapshot save backup.snap",
        "$ consul snapshot inspect backup.snap",
        "$ consul snapshot restore backup.snap",
    ],
};

/// Returns the single file argument.
fn file_argument(call: &Invocation<'_>) -> Result<String, Failure> {
    match call.args.as_slice() {
        [] => Err(Failure::new("Missing FILE argument")),
        [file] => Ok(file.clone()),
        more => Err(Failure::new(format!("Too many arguments (expected 1, got {})", more.len()))),
    }
}
