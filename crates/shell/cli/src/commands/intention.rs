//! `consul intention`: manages service mesh intentions.

mod check;
mod create;
mod delete;
mod explain;
mod get;
mod list;
mod matching;
mod row;

pub(crate) use check::Check;
pub(crate) use create::Create;
pub(crate) use delete::Delete;
pub(crate) use explain::Explain;
pub(crate) use get::Get;
pub(crate) use list::List;
pub(crate) use matching::Match;

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "intention",
    synopsis: "Manage service mesh intentions",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Intentions control which services may connect to each other in the service mesh. For \
         example, allow web to connect to db, check the result, and delete the intention:",
        "$ consul intention create web db",
        "$ consul intention check web db",
        "$ consul intention delete web db",
    ],
};
