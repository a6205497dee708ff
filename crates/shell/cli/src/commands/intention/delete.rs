//! `consul intention delete`.

use super::row::entry_id;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::preview::PreviewFlags;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    preview: PreviewFlags,
}

impl Subcommand for Delete {
    const PAGE: HelpPage = HelpPage {
        path: "intention delete",
        synopsis: "Delete an intention",
        usage: &["[options] SRC DST", "[options] ID"],
        about: &[
            "Delete an intention. Identify it by its source service (SRC) and destination \
             service (DST). If the intention has an ID, you can specify the ID instead.",
            "$ consul intention delete web db",
            "$ consul intention delete peer:east/web db",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let client = call.client(&self.http)?;
        let (request, not_found_notice) = match call.args.as_slice() {
            [id] => (client.delete(&format!("/v1/connect/intentions/{id}")), None),
            [source, destination] => {
                let lookup = client.get(EXACT_PATH).query("source", source);
                // Ignore other lookup errors; the delete request will report them.
                let found = lookup.query("destination", destination).send_optional().await;
                let not_found_notice =
                    matches!(found, Ok(None)).then(|| not_found_notice(source, destination));
                let request = client.delete(EXACT_PATH).query("source", source);
                (request.query("destination", destination), not_found_notice)
            }
            _ => return Err(Failure::new("command requires exactly 1 or 2 arguments")),
        };
        let context = "Error deleting the intention";
        let writes = [request.planned()];
        if previewer.is_dry_run() {
            let report = previewer.dry_run(&client, &writes, context).await?;
            return Ok(not_found_notice.into_iter().fold(report, Report::notice));
        }
        let effects = previewer.effects(&client, &writes).await;
        request.send_ok().await.context(context)?;
        let entry = call.args.get(1).and_then(|destination| entry_id(destination));
        let way_back = previewer.way_back.entries(&effects, entry.as_slice());
        // The exit code stays 0, as in Consul: scripts rely on deletion being idempotent.
        Ok(match not_found_notice {
            Some(remark) => Report::silent().notice(remark),
            None => effects.add_to(Report::text("Intention deleted."), &way_back),
        })
    }
}

const EXACT_PATH: &str = "/v1/connect/intentions/exact";

fn not_found_notice(source: &str, destination: &str) -> String {
    let hint = if source.starts_with("peer:") {
        ""
    } else {
        " Write a peer's service as peer:NAME/SERVICE."
    };
    format!("No intention from {source:?} to {destination:?} exists; nothing changed.{hint}")
}
