//! The record of changes, newest first.

use askama::Template;
use model::{
    Timestamp,
    change::{Change, NOT_RECORDING, ObjectKind, RecentChanges},
    config_entry::difference::{Difference, Sign},
};

use super::{ICONS, bar::FilterBar, footer::ListFooter, rollback::RollbackDialog};
use crate::{
    command::Commands,
    context::{Age, RenderContext, Tone},
    data::{change_id, matches_search},
    page::Dialog,
};

/// Maximum number of lines of a difference that is not collapsed.
const MAX_OPEN_LINES: usize = 6;

#[derive(Template)]
#[template(path = "changes.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The reason why nothing is recorded, if that is so.
    not_recording: Option<&'static str>,
    bar: FilterBar,
    is_filtered: bool,
    rows: Vec<Row<'a>>,
    /// The selected kinds that have lost changes, each with the time of the last one.
    evicted: String,
    footer: ListFooter,
    commands: Commands,
    dialog: Option<RollbackDialog<'a>>,
}

struct Row<'a> {
    id: String,
    change: &'a Change,
    age: Age,
    time: String,
    /// The descriptions of the token that made the change, and of the token that was changed.
    token_name: Option<&'a str>,
    object_name: Option<&'a str>,
    differences: &'a [Difference],
    rollback_url: Option<String>,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, record: &'a RecentChanges) -> Self {
        let list = &context.data.page.list;
        let mut found: Vec<&Change> = record.changes.iter().collect();
        found.retain(|change| matches_search(list, change, &context.data.revisions.token_names));
        let kinds = found.iter().filter_map(|it| Some((known_kind(it.kind.as_str())?, Tone::None)));
        let kinds: Vec<_> = kinds.collect();
        found.retain(|change| list.matches_status(change.kind.as_str()));
        let footer = ListFooter::paginate(context, &mut found);
        let evicted = record.evicted_until.iter().filter(|(kind, _)| list.matches_status(kind));
        let evicted: Vec<_> =
            evicted.map(|(kind, time)| format!("{kind} up to {}", format_time(*time))).collect();
        let (flag, query) = known_kind(&list.status)
            .map(|kind| (format!(" -kind {kind}"), format!("?kind={kind}")))
            .unwrap_or_default();
        let command = format!("consul troubleshoot changes{}{flag}", context.flags());
        let rollback = context.data.revisions.rollback.as_ref();
        let rollback = rollback.filter(|it| !is_blocked(context, &it.change));
        Self {
            context,
            dialog: rollback.map(|rollback| RollbackDialog::new(context, rollback)),
            icons: ICONS,
            not_recording: (!record.recording).then_some(NOT_RECORDING),
            bar: FilterBar::new(context, "changes", "Search object, action or token", &kinds)
                .with_facet_name("kind"),
            is_filtered: !list.text.is_empty() || !list.status.is_empty(),
            rows: found.into_iter().map(|change| Row::new(context, change)).collect(),
            evicted: evicted.join(", "),
            footer,
            commands: Commands::new(command)
                .add_curl_get(context, &context.api_path(&format!("/v1/operator/changes{query}"))),
        }
    }
}

impl<'a> Row<'a> {
    fn new(context: &RenderContext<'a>, change: &'a Change) -> Self {
        let id = change_id(change);
        let revision = context.data.revisions.rows.get(&id);
        let revision = revision.filter(|_| !is_blocked(context, change));
        let names = &context.data.revisions.token_names;
        let is_token = matches!(change.kind, ObjectKind::AclToken | ObjectKind::LoginToken);
        let rollback_url = revision
            .filter(|it| it.can_roll_back)
            .map(|_| context.href("changes") + &Dialog::Rollback(id.as_str().into()).query());
        Self {
            id,
            change,
            age: context.ago(&change.time),
            time: format_time(change.time),
            token_name: names.get(&change.accessor).map(String::as_str),
            object_name: names.get(&change.name).filter(|_| is_token).map(String::as_str),
            differences: revision.map(|it| it.differences.as_slice()).unwrap_or_default(),
            rollback_url,
        }
    }

    const fn is_collapsed(&self) -> bool {
        self.differences.len() > MAX_OPEN_LINES
    }
}

/// Returns `true` if the agent blocks an endpoint that serves the content of the changed entry.
fn is_blocked(context: &RenderContext<'_>, change: &Change) -> bool {
    ["config", "config-history"].iter().any(|route| {
        let path = format!("/v1/{route}/{}/{}", change.subkind, change.name);
        context.shell.blocked_endpoints.iter().any(|prefix| path.starts_with(prefix))
    })
}

/// Formats a time as `2027-01-07 00:00:00 UTC`.
fn format_time(time: Timestamp) -> String {
    let text = time.to_string();
    format!("{} UTC", text.get(..19).unwrap_or(&text).replace('T', " "))
}

fn known_kind(name: &str) -> Option<&'static str> {
    ObjectKind::NAMES.iter().copied().find(|known| *known == name)
}
