//! `consul reload`.

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct Reload {
    http: ClientFlags,
}

impl Verb for Reload {
    const PAGE: Page = Page {
        path: "reload",
        synopsis: "Reload the agent's configuration",
        usage: &["[options]"],
        about: &[
            "Make the agent reread its configuration files. Some settings cannot change without \
             a restart; the agent logs any such changes that it did not apply.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::C);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        client.put("/v1/agent/reload").send_ok().await.doing("Error reloading")?;
        Ok(Report::text("Configuration reload triggered"))
    }
}
