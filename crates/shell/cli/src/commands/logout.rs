//! `consul logout`: gives back the token of a login.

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
        synopsis: "Gives back the token of a login",
        usage: &["-token-file <file>"],
        about: &["Deletes the token that the command uses, if `consul login` has made it."],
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
