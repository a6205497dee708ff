//! `consul connect ca get-config`.

use super::ca_current::InForce;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::output::go_json::Layout;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Call, Verb};

#[derive(Default)]
pub(crate) struct CaGetConfig {
    http: ClientFlags,
}

impl Verb for CaGetConfig {
    const PAGE: Page = Page {
        path: "connect ca get-config",
        synopsis: "Show the CA configuration",
        usage: &["[options]"],
        about: &[
            "Print the effective configuration of the service mesh CA as JSON, including \
             defaults. You can edit the output and pass it to set-config.",
            "$ consul connect ca get-config > ca.json",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let client = call.try_client(&self.http).doing("Error initializing client")?;
        let ca = InForce::read(&client).await.doing("Error querying CA configuration")?;
        Ok(Report::json(&ca.configuration, Layout::Indented("\t")))
    }
}
