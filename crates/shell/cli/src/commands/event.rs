//! `consul event`.

use serde::Deserialize;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::flags::filters::EventFilters;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand, help_page};

#[derive(Default)]
pub(crate) struct Event {
    http: ClientFlags,
    name: String,
    filters: EventFilters,
}

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
struct FiredEvent {
    id: String,
}

impl Subcommand for Event {
    const PAGE: HelpPage = HelpPage {
        path: "event",
        synopsis: "Fire a user event",
        usage: &["-name NAME [options] [PAYLOAD]"],
        about: &[
            "Broadcast a user event, with an optional payload, to all agents or to those that \
             match the filters. Use `consul watch -type=event` to run a handler when the event \
             arrives.",
            "$ consul event -name=deploy -service=web 1.2.3",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.string(&mut self.name, "name", "(Required) Name of the event.");
        self.filters.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let usage_error =
            |text: &str| Err(Failure::new(format!("{text}\n\n{}", help_page::<Self>())));
        if self.name.is_empty() {
            return usage_error("Event name must be specified");
        }
        self.filters.validate()?;
        let payload = match call.args.as_slice() {
            [] => None,
            [payload] => Some(payload.clone().into_bytes()),
            _ => return usage_error("Too many command line arguments."),
        };
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/event/fire/{}", self.name));
        let request = self.filters.apply(request);
        let request = match payload {
            Some(payload) => request.bytes(payload),
            None => request,
        };
        let fired: FiredEvent = request.fetch().await.context("Error firing event")?;
        Ok(Report::text(format!("Event ID: {}", fired.id)))
    }
}
