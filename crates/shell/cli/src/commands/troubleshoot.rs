//! `consul troubleshoot`.

mod call;

pub(crate) use call::Call;

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "troubleshoot",
    synopsis: "Troubleshoot calls and proxies in the service mesh",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Find the cause of a problem in the service mesh. To follow a call from one service to \
         another, also across a peering:",
        "$ consul troubleshoot call web peer:east/api",
    ],
};
