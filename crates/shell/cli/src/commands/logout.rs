//! `consul logout`: destroys a token obtained by `consul login`.

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Logout {
    http: ClientFlags,
}

impl Subcommand for Logout {
    const PAGE: HelpPage = HelpPage {
        path: "logout",
        synopsis: "Destroy an ACL token created by `consul login`",
        usage: &["-token-file <file>"],
        about: &[
            "Log out by destroying the ACL token used to make this request. The token must have \
             been created by `consul login`.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.ignores_saved_token = true;
        self.http.bind(set, FlagGroups::SERVER);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !call.args.is_empty() {
            return Err(Failure::new("Should have no non-flag arguments."));
        }
        let client = call.client(&self.http)?;
        client.post("/v1/acl/logout").send_ok().await.context("Error destroying token")?;
        Ok(Report::silent())
    }
}
