//! `consul partition` and `consul namespace`. Both groups share one implementation, generic over
//! the tenancy level.

mod create;
mod delete;
mod details;
mod level;
mod list;
mod read;
mod row;
mod update;
mod write;

pub(crate) use create::Create;
pub(crate) use delete::Delete;
pub(crate) use level::{Namespace, Partition, TenancyLevel};
pub(crate) use list::List;
pub(crate) use read::Read;
pub(crate) use update::Update;
pub(crate) use write::Write;

use crate::report::Failure;

const FORMAT_HELP: &str = "Output format: pretty (default) or json.";
const SHOW_META_HELP: &str = "Include the Raft create and modify indexes in the output.";

/// Returns the single name argument.
fn name_argument(args: &[String]) -> Result<&str, Failure> {
    match args {
        [name] if !name.is_empty() => Ok(name),
        _ => Err(Failure::new("Must specify exactly one name")),
    }
}
