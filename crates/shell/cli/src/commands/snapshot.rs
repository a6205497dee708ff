//! `consul snapshot`: all that a cluster knows, in one file.

mod decode;
mod inspect;
mod restore;
mod save;
mod source;
mod verifier;

pub(crate) use decode::Decode;
pub(crate) use inspect::Inspect;
pub(crate) use restore::Restore;
pub(crate) use save::Save;

use crate::help::Page;
use crate::report::Failure;
use crate::verb::Call;

pub(crate) const GROUP: Page = Page {
    path: "snapshot",
    synopsis: "Saves, restores and inspects all that a cluster knows",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Keeps all that the servers of a cluster know in one file: services, keys, config entries, \
         peerings, certificates, sessions and tokens. The file has every secret of the cluster.",
        "$ consul snapshot save backup.snap",
        "$ consul snapshot inspect backup.snap",
        "$ consul snapshot restore backup.snap",
    ],
};

/// The one file that follows the flags.
fn file(call: &Call<'_>) -> Result<String, Failure> {
    match call.args.as_slice() {
        [] => Err(Failure::new("Missing FILE argument")),
        [file] => Ok(file.clone()),
        more => Err(Failure::new(format!("Too many arguments (expected 1, got {})", more.len()))),
    }
}
