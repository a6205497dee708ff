//! `consul intention get`.

use syntax::gotime::GoTime;

use super::row::IntentionRow;
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::{self, Layout};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Get {
    http: ClientFlags,
}

impl Subcommand for Get {
    const PAGE: HelpPage = HelpPage {
        path: "intention get",
        synopsis: "Show an intention",
        usage: &["[options] SRC DST", "[options] ID"],
        about: &[
            "Show an intention. Identify it by its source service (SRC) and destination service \
             (DST). If the intention has an ID, you can specify the ID instead.",
            "$ consul intention get web db",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let row = fetch_intention(&client, &call.args).await?;
        let mut text = format_intention(&row);
        if let Some(permissions) = row.permissions.filter(|list| !list.is_empty()) {
            let json = go_json::to_text(&permissions.into(), Layout::Indented("  "));
            text.push_str(&format!("\nPermissions:\n{json}"));
        }
        Ok(Report::text(text))
    }
}

/// Fetches the intention identified by the positional arguments.
async fn fetch_intention(client: &Client, args: &[String]) -> Result<IntentionRow, Failure> {
    let (request, not_found) = match args {
        [id] => (
            client.get(&format!("/v1/connect/intentions/{id}")),
            format!("Intention not found with ID \"{id}\""),
        ),
        [source, destination] => (
            client
                .get("/v1/connect/intentions/exact")
                .query("source", source)
                .query("destination", destination),
            format!(
                "Intention not found with source \"{source}\" and destination \"{destination}\""
            ),
        ),
        _ => return Err(Failure::new("command requires exactly 1 or 2 arguments")),
    };
    let context = "Error reading the intention";
    let response = request.send_optional().await.context(context)?;
    response.ok_or_else(|| Failure::new(not_found))?.json().context(context)
}

fn format_intention(row: &IntentionRow) -> String {
    let mut rows =
        vec![("Source:".to_owned(), row.source()), ("Destination:".to_owned(), row.destination())];
    for (label, value) in
        [("Action:", &row.action), ("ID:", &row.id), ("Description:", &row.description)]
    {
        if !value.is_empty() {
            rows.push((label.to_owned(), value.clone()));
        }
    }
    for (key, value) in row.meta.iter().flatten() {
        rows.push((format!("Meta[{key}]:"), value.clone()));
    }
    // Intentions from config entries have no creation time; Consul prints Go's zero time.
    let created = row.created_at.as_deref().and_then(|text| text.parse().ok());
    rows.push(("Created At:".to_owned(), format_rfc850(created.unwrap_or_default())));
    columns::table(rows.into_iter().map(|(label, value)| [label, value]))
}

/// Formats a time per RFC 850: `Monday, 02-Jan-06 15:04:05 UTC`.
fn format_rfc850(time: GoTime) -> String {
    const DAYS: [&str; 7] =
        ["Thursday", "Friday", "Saturday", "Sunday", "Monday", "Tuesday", "Wednesday"];
    const MONTHS: &str = "JanFebMarAprMayJunJulAugSepOctNovDec";
    let weekday_index = time.unix_seconds().div_euclid(86_400).rem_euclid(7);
    let day = usize::try_from(weekday_index).ok().and_then(|index| DAYS.get(index)).copied();
    let text = time.rfc3339();
    let part = |range| text.get(range).unwrap_or_default();
    let month = part(5..7).parse::<usize>().ok().and_then(|month| {
        let start = month.checked_sub(1)? * 3;
        MONTHS.get(start..start + 3)
    });
    format!(
        "{}, {}-{}-{} {} UTC",
        day.unwrap_or_default(),
        part(8..10),
        month.unwrap_or_default(),
        part(2..4),
        part(11..19)
    )
}

#[cfg(test)]
mod tests {
    use super::{format_intention, format_rfc850};
    use syntax::gotime::GoTime;

    #[test]
    fn formats_dates_as_rfc850() {
        let time: GoTime = "2026-11-22T21:06:24.5Z".parse().unwrap();
        assert_eq!(format_rfc850(time), "Sunday, 22-Nov-26 21:06:24 UTC");
        assert_eq!(format_rfc850(GoTime::ZERO), "Monday, 01-Jan-01 00:00:00 UTC");
    }

    #[test]
    fn omits_empty_fields() {
        let row = serde_json::from_value(serde_json::json!({
            "SourceName": "web", "DestinationName": "db", "Action": "allow",
            "Meta": { "b": "2", "a": "1" },
        }));
        assert_eq!(
            format_intention(&row.unwrap()),
            "Source:       web\nDestination:  db\nAction:       allow\nMeta[a]:      1\n\
             Meta[b]:      2\nCreated At:   Monday, 01-Jan-01 00:00:00 UTC"
        );
    }
}
