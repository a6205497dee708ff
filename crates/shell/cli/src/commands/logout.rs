//! `consul logout`: destroys a token obtained by `consul login`.

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Logout {
    http: ClientFlags,
}

impl Verb for Logout {
    const PAGE: Page = Page {
        path: "logout",
        synopsis: "Destroy a token obtained by logging in",
        usage: &["-token-file <file>"],
        about: &[
            "Destroy the ACL token that this command authenticates with. The token must have \
             been created by `consul login`.",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if !call.args.is_empty() {
            return Err(Failure::new("Should have no non-flag arguments."));
        }
        let client = call.client(&self.http)?;
        client.post("/v1/acl/logout").send_ok().await.doing("Error destroying token")?;
        Ok(Report::silent())
    }
}
