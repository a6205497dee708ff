//! `consul intention delete`.

use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
}

impl Verb for Delete {
    const PAGE: Page = Page {
        path: "intention delete",
        synopsis: "Delete an intention",
        usage: &["[options] SRC DST", "[options] ID"],
        about: &[
            "Delete an intention, identified by its source and destination or, if it has one, \
             by its ID:",
            "$ consul intention delete web db",
            "$ consul intention delete peer:east/web db",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CSM);
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let (request, absent) = match call.args.as_slice() {
            [id] => (client.delete(&format!("/v1/connect/intentions/{id}")), None),
            [source, destination] => {
                let lookup = client.get(EXACT).query("source", source);
                // Ignore other lookup errors; the delete request will report them.
                let found = lookup.query("destination", destination).find().await;
                let absent = matches!(found, Ok(None)).then(|| absent(source, destination));
                let request = client.delete(EXACT).query("source", source);
                (request.query("destination", destination), absent)
            }
            _ => return Err(Failure::new("command requires exactly 1 or 2 arguments")),
        };
        request.send_ok().await.doing("Error deleting the intention")?;
        // The exit code stays 0, as in Consul: scripts rely on deletion being idempotent.
        Ok(match absent {
            Some(remark) => Report::silent().remark(remark),
            None => Report::text("Intention deleted."),
        })
    }
}

const EXACT: &str = "/v1/connect/intentions/exact";

fn absent(source: &str, destination: &str) -> String {
    let hint = match source.starts_with("peer:") {
        true => "",
        false => " Write a peer's service as peer:NAME/SERVICE.",
    };
    format!("There was no intention from {source:?} to {destination:?}; nothing changed.{hint}")
}
