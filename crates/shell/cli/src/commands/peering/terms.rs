//! `consul peering terms`: shows and changes the terms for peers.

mod set;
mod way_back;

pub(crate) use set::Set;

use model::peering::{GroupStatus, PeeringTerms, Period, group_reference};
use model::{Timestamp, tenancy::DEFAULT};
use serde::Deserialize;
use serde_json::json;

use super::{FORMAT_HELP, Format, NAME_HELP, group, parse_format, require_flag};
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::preview::{PreviewFlags, Previewer};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::output::{columns, terminal};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "peering terms",
    synopsis: "Set the end date, data and limits of a peering",
    usage: &["<subcommand> [options]"],
    about: &[
        "Terms restrict one peer: when its access ends, which of its services are imported, what \
         it learns about instances, and how much it may call. They belong to the peer's name, so \
         they can be set before the peering exists, and they remain after it is deleted.",
        "$ consul peering terms set -name cluster-02 -ends 2030-06-30",
        "$ consul peering terms list",
        "The terms for the name group:NAME apply to each member of that peer group.",
    ],
};

const API_PATH: &str = "/v1/operator/peering-terms";
const READ_CONTEXT: &str = "Error reading peering terms";
/// Maximum number of tries under concurrent changes.
const MAX_ATTEMPTS: usize = 3;

async fn fetch<T: serde::de::DeserializeOwned>(client: &Client, path: &str) -> Result<T, Failure> {
    let unsupported =
        || Failure::new(format!("{READ_CONTEXT}: the agent needs Proconsul 0.5 or later"));
    let response = client.get(path).send_optional().await.context(READ_CONTEXT)?;
    response.ok_or_else(unsupported)?.json().context(READ_CONTEXT)
}

/// Changes a peer's terms with a compare-and-set. `change` returns the text to report.
pub(super) async fn update(
    client: &Client,
    previewer: &Previewer,
    name: &str,
    change: impl Fn(&mut PeeringTerms) -> Result<String, Failure>,
) -> Result<Report, Failure> {
    let context = format!("Error changing the terms of {name}");
    let path = format!("{API_PATH}/{name}");
    for _ in 0..MAX_ATTEMPTS {
        let stored: PeeringTerms = fetch(client, &path).await?;
        let mut terms = stored.clone();
        let text = change(&mut terms)?;
        terms.validate().context(&context)?;
        let request = client.put(&path).query("cas", terms.modify_index.to_string());
        let request = request.json(&json!(terms));
        let writes = [request.planned()];
        if previewer.is_dry_run() {
            return previewer.dry_run(client, &writes, &context).await;
        }
        let effects = previewer.effects(client, &writes).await;
        let response = request.send_ok().await.context(&context)?;
        if response.json::<bool>().context(&context)? {
            let way_back = way_back::commands(&previewer.way_back, &stored, &terms);
            return Ok(effects.add_to(Report::text(text).warnings(response.warnings()), &way_back));
        }
    }
    Err(Failure::new(format!("{context}: they were changed concurrently; try again")))
}

/// Formats the terms as indented lines under a heading, without a final newline.
fn format_terms(heading: &str, terms: &PeeringTerms) -> String {
    format_rows(heading, terms.describe())
}

/// Formats the terms in effect with their origins, and a peer's group or a group's members.
fn format_with_group(name: &str, terms: &PeeringTerms, status: &GroupStatus) -> String {
    let heading = format!("Terms for {name}");
    if let Some(members) = &status.members {
        let names: Vec<&str> = members.iter().map(|member| member.as_str()).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        return format!("{}\nMembers: {names}", format_terms(&heading, terms));
    }
    let Some(group) = &status.group else { return format_terms(&heading, terms) };
    let rows = terms.describe_with_group(&status.terms.clone().unwrap_or_default());
    format_rows(&format!("{heading}, a member of {}", group_reference(group)), rows)
}

fn format_rows(heading: &str, rows: Vec<(&str, String)>) -> String {
    if rows.is_empty() {
        return format!("{heading}: none");
    }
    let line = |(label, value): (&str, String)| {
        format!("\n    {:<17}{}", format!("{label}:"), terminal::escape_cell(&value))
    };
    format!("{heading}:{}", rows.into_iter().map(line).collect::<String>())
}

/// Both sides' terms in the details of a peering.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct TermsDetails {
    terms: Option<PeeringTerms>,
    peer_terms: Period,
}

impl TermsDetails {
    pub(super) fn lines(&self) -> String {
        let Period { suspended, ends_at } = self.peer_terms;
        let announced = PeeringTerms { suspended, ends_at, ..PeeringTerms::default() };
        let sides = [("Terms", self.terms.as_ref()), ("Terms of the peer", Some(&announced))];
        let block = |(heading, terms): (&str, Option<&PeeringTerms>)| {
            terms.filter(|it| !it.is_empty()).map(|terms| format_terms(heading, terms) + "\n")
        };
        sides.into_iter().filter_map(block).collect()
    }

    /// Describes a suspension or a near end date of either side, which the state does not show.
    pub(super) fn notices(&self, name: &str, now: Timestamp) -> impl Iterator<Item = String> {
        let own = self.terms.as_ref().and_then(|terms| terms.period().notice(now));
        let own = own.map(|notice| format!("the peering with {name} {notice}"));
        let announced = self.peer_terms.notice(now);
        own.into_iter()
            .chain(announced.map(|notice| format!("{name} reports that the peering {notice}")))
    }
}

#[derive(Default)]
pub(crate) struct Read {
    http: ClientFlags,
    name: String,
    format: String,
}

impl Subcommand for Read {
    const PAGE: HelpPage = HelpPage {
        path: "peering terms read",
        synopsis: "Show the terms for a peer",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Show the terms that this cluster has set for a peer, and which of them come from its \
             group. For group:NAME, also list the members. Requires peering:read.",
            "$ consul peering terms read -name cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", NAME_HELP);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let name = require_flag(&self.name, "name")?;
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let terms: PeeringTerms = fetch(&client, &format!("{API_PATH}/{name}")).await?;
        // A server of 0.5.0 rejects this read, which must not hide the peer's own terms.
        let status = group::fetch(&client, name).await;
        let unread = status.as_ref().err().map(|it| format!("only its own terms are shown. {it}"));
        let status = status.ok().flatten().unwrap_or_default();
        let mut fields = json!(terms);
        if let Some(members) = &status.members {
            fields["Members"] = json!(members);
        } else if let Some(group) = &status.group {
            let shared = status.terms.clone().unwrap_or_default();
            fields["Effective"] = json!(terms.with_group(&shared));
            fields["Effective"]["Group"] = json!(group);
        }
        let report = match format {
            Format::Pretty => Report::text(format_with_group(name, &terms, &status)),
            Format::Json => Report::json(&fields, Layout::Compact),
        };
        let warning = unread.or_else(|| status.warning());
        Ok(report.warnings(warning.as_deref().into_iter()))
    }
}

#[derive(Default)]
pub(crate) struct List {
    http: ClientFlags,
    format: String,
}

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "peering terms list",
        synopsis: "List the terms for all peers",
        usage: &["[options]"],
        about: &[
            "List the terms for all peers, including names that have no peering. Requires \
             peering:read.",
            "$ consul peering terms list",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let all: Vec<PeeringTerms> = fetch(&client, API_PATH).await?;
        if format == Format::Json {
            return Ok(Report::json(&json!(all), Layout::Compact));
        }
        if all.is_empty() {
            return Ok(Report::text("No peer has terms."));
        }
        let mut table = vec![vec!["Peer".to_owned(), "Terms".to_owned()]];
        for terms in &all {
            let name = match &*terms.partition {
                DEFAULT => terms.name.to_string(),
                partition => format!("{partition}/{}", terms.name),
            };
            let parts = terms.describe().into_iter();
            let parts: Vec<_> = parts.map(|(label, value)| format!("{label}: {value}")).collect();
            table.push(vec![name, parts.join("; ")]);
        }
        Ok(Report::text(columns::table(table)))
    }
}

#[derive(Default)]
pub(crate) struct Delete {
    http: ClientFlags,
    name: String,
    preview: PreviewFlags,
}

impl Subcommand for Delete {
    const PAGE: HelpPage = HelpPage {
        path: "peering terms delete",
        synopsis: "Remove all terms for a peer",
        usage: &["[options] -name <peer name>"],
        about: &[
            "Remove all terms for a peer, including a suspension. The peering is not deleted. \
             Requires peering:write.",
            "$ consul peering terms delete -name cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", NAME_HELP);
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let name = require_flag(&self.name, "name")?;
        let client = call.client(&self.http)?;
        let clear = |terms: &mut PeeringTerms| {
            if terms.is_empty() {
                let text = format!("{name} has no terms; see consul peering terms list");
                return Err(Failure::new(text));
            }
            let text = format_terms(&format!("Removed these terms for {name}"), terms);
            let none = PeeringTerms::new(terms.partition.clone(), terms.name.clone());
            *terms = PeeringTerms { modify_index: terms.modify_index, ..none };
            Ok(text)
        };
        update(&client, &previewer, name, clear).await
    }
}
