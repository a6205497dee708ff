//! `consul services deregister`.

use serde_json::json;

use super::definition::{Definition, load_definitions};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Deregister {
    http: ClientFlags,
    id: String,
}

impl Subcommand for Deregister {
    const PAGE: HelpPage = HelpPage {
        path: "services deregister",
        synopsis: "Deregister services from the local agent",
        usage: &["[options] [FILE...]"],
        about: &[
            "Deregister a service by ID, or all services defined in the given files. Run this \
             command against the agent with which the services were registered.",
            "$ consul services deregister -id web-1",
            "$ consul services deregister web.hcl",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.id, "id", "ID of the service instance to deregister.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let definitions = match (call.args.is_empty(), self.id.is_empty()) {
            (true, true) => {
                let text = "Service deregistration requires at least one argument or -id.";
                return Err(Failure::new(text));
            }
            (false, false) => {
                let text = "Service deregistration requires arguments or -id, not both.";
                return Err(Failure::new(text));
            }
            (true, false) => vec![Definition { body: json!({ "ID": self.id }) }],
            (false, true) => load_definitions(call)?,
        };
        let client = call.client(&self.http)?;
        for id in definitions.iter().map(Definition::id).filter(|id| !id.is_empty()) {
            client
                .put(&format!("/v1/agent/service/deregister/{id}"))
                .send_ok()
                .await
                .context(&format!("Error deregistering service \"{id}\""))?;
            call.print(&Report::line(format!("Deregistered service: {id}")));
        }
        Ok(Report::silent())
    }
}
