//! `consul event`.

use serde::Deserialize;

use crate::client::flags::{ClientFlags, Groups};
use crate::flags::filters::Filters;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb, page_of};

#[derive(Default)]
pub(crate) struct Event {
    http: ClientFlags,
    name: String,
    filters: Filters,
}

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
struct Fired {
    id: String,
}

impl Verb for Event {
    const PAGE: Page = Page {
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
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::C);
        set.string(&mut self.name, "name", "(Required) Name of the event.");
        self.filters.bind(set);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let with_page = |text: &str| Err(Failure::new(format!("{text}\n\n{}", page_of::<Self>())));
        if self.name.is_empty() {
            return with_page("Event name must be specified");
        }
        self.filters.check()?;
        let payload = match call.args.as_slice() {
            [] => None,
            [payload] => Some(payload.clone().into_bytes()),
            _ => return with_page("Too many command line arguments."),
        };
        let client = call.client(&self.http)?;
        let request = client.put(&format!("/v1/event/fire/{}", self.name));
        let request = self.filters.apply(request);
        let request = match payload {
            Some(payload) => request.bytes(payload),
            None => request,
        };
        let fired: Fired = request.fetch().await.doing("Error firing event")?;
        Ok(Report::text(format!("Event ID: {}", fired.id)))
    }
}
