//! The session list, the session table of other pages, and the dialog that ends a session.

use askama::{Template, filters::HtmlSafe};
use model::{Session, session::Behavior};
use syntax::duration::GoDuration;

use super::{
    ICONS,
    bar::FilterBar,
    confirm::{ConfirmDialog, key_count},
    footer::ListFooter,
    menu::Menu,
};
use crate::{
    command::Commands,
    context::{RenderContext, Tone},
    data::SessionRow,
    page::{Dialog, ListOptions, PAGE_SIZE},
    url,
};

#[derive(Template)]
#[template(path = "sessions.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    bar: FilterBar,
    is_filtered: bool,
    table: SessionTable,
    footer: ListFooter,
    commands: Commands,
    dialog: String,
}

/// A table of sessions with their locks.
#[derive(Clone, Debug, Template)]
#[template(path = "session_table.html")]
pub(super) struct SessionTable {
    rows: Vec<Row>,
    /// `false` on a node's page.
    shows_nodes: bool,
    /// URL of the complete list, if rows were left out.
    more_url: String,
}

impl HtmlSafe for SessionTable {}

#[derive(Clone, Debug)]
struct Row {
    id: String,
    name: String,
    session_id: String,
    node: String,
    node_url: String,
    ttl: String,
    lock_delay: String,
    behavior: &'static str,
    checks: String,
    /// Text and URL of each link to a lock. The URL is empty if a browser cannot request it.
    locks: Vec<(String, String)>,
    lock_note: String,
    menu: Menu,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, sessions: &'a [SessionRow]) -> Self {
        let list = &context.data.page.list;
        let matches_search = |row: &&SessionRow| {
            let Session { id, name, node, .. } = &*row.session;
            list.matches(
                "",
                [id, name, node.as_shared()].into_iter().chain(&row.locks).map(|text| &**text),
            )
        };
        let status = |row: &SessionRow| match (row.lock_count, row.may_hide_locks) {
            (0, false) => "No locks",
            (0, true) => "Locks unknown",
            _ => "Holds locks",
        };
        let mut rows: Vec<&SessionRow> = sessions.iter().filter(matches_search).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (status(row), Tone::None)).collect();
        rows.retain(|row| list.matches_status(status(row)));
        let footer = ListFooter::paginate(context, &mut rows);
        Self {
            context,
            icons: ICONS,
            bar: FilterBar::new(context, "sessions", "Search name, ID, node or key", &statuses),
            is_filtered: *list != ListOptions::default(),
            table: SessionTable {
                rows: rows.into_iter().map(|session| Row::new(context, session)).collect(),
                shows_nodes: true,
                more_url: String::new(),
            },
            footer,
            commands: Commands::default()
                .add_curl_get(context, &context.api_path("/v1/session/list")),
            dialog: end_dialog(context, sessions, None),
        }
    }
}

impl SessionTable {
    /// Builds the table of a node's page. It counts locks instead of naming them, because the page
    /// stays available if `http_config.block_endpoints` blocks the KV store.
    pub(super) fn of_node(context: &RenderContext<'_>, sessions: &[SessionRow]) -> Self {
        let list_url = |text: &str| {
            let list = ListOptions { text: text.into(), ..ListOptions::default() };
            context.list_url("sessions", &list)
        };
        let row = |row: &SessionRow| {
            let link = (key_count(row.lock_count), list_url(&row.session.id));
            Row {
                locks: Vec::from_iter((row.lock_count > 0).then_some(link)),
                lock_note: lock_note(row, 0),
                ..Row::new(context, row)
            }
        };
        let first_hidden = sessions.get(PAGE_SIZE);
        Self {
            rows: sessions.iter().take(PAGE_SIZE).map(row).collect(),
            shows_nodes: false,
            more_url: first_hidden.map(|row| list_url(&row.session.node)).unwrap_or_default(),
        }
    }
}

impl Row {
    fn new(context: &RenderContext<'_>, row: &SessionRow) -> Self {
        let session = &*row.session;
        let id = url::element_id("s", &[&session.id]);
        let lock = |key: &str| {
            let href = context.href(&format!("kv/{}/edit", url::encode_path(key)));
            (key.to_owned(), if url::is_normalized(key) { href } else { String::new() })
        };
        let checks: Vec<&str> = session.all_checks().map(|(_, check)| &**check).collect();
        Self {
            name: if session.name.is_empty() { "(unnamed)" } else { &*session.name }.to_owned(),
            session_id: session.id.to_string(),
            node: session.node.to_string(),
            node_url: context.node_url("", &session.node),
            ttl: if session.ttl().is_some() { &*session.ttl } else { "None" }.to_owned(),
            lock_delay: GoDuration::from_std(session.lock_delay()).to_string(),
            behavior: match session.behavior {
                Behavior::Release => "Release locks",
                Behavior::Delete => "Delete keys",
            },
            checks: checks.join(", "),
            locks: row.locks.iter().map(|key| lock(key)).collect(),
            lock_note: lock_note(row, row.lock_count.saturating_sub(row.locks.len())),
            menu: Menu::new(format!("{id}.name"))
                .with_missing_permission(row.missing_permission.as_deref().map(str::to_owned))
                .with_dialog("End session", end_url(context, session)),
            id,
        }
    }
}

fn lock_note(row: &SessionRow, unlisted: usize) -> String {
    match (unlisted, row.lock_count, row.may_hide_locks) {
        (1.., ..) => format!("and {unlisted} more"),
        (_, 0, false) => "None".to_owned(),
        (_, 0, true) => "Unknown: needs key:read".to_owned(),
        _ => String::new(),
    }
}

fn page_url(context: &RenderContext<'_>) -> String {
    format!("{}{}", context.shell.base, context.data.page.path())
}

/// Returns the URL of the current page with the dialog that ends `session`.
pub(super) fn end_url(context: &RenderContext<'_>, session: &Session) -> String {
    let page = page_url(context);
    let path = page.split('?').next().unwrap_or_default();
    format!("{path}{}", Dialog::EndSession(session.id.clone()).query())
}

/// Renders the dialog that the URL opens for one of `sessions`, or nothing. `after_deletion` is
/// the URL to open if the page's own key is deleted with the session.
pub(super) fn end_dialog(
    context: &RenderContext<'_>,
    sessions: &[SessionRow],
    after_deletion: Option<String>,
) -> String {
    let Some(Dialog::EndSession(id)) = &context.data.page.dialog else { return String::new() };
    let is_target = |row: &&SessionRow| row.session.id == *id && row.missing_permission.is_none();
    let Some(row) = sessions.iter().find(is_target) else { return String::new() };
    let session = &*row.session;
    let name = if session.name.is_empty() { &session.id } else { &session.name };
    let api_path = context.api_path(&format!("/v1/session/destroy/{}", url::encode_segment(id)));
    let deletes_keys = session.behavior == Behavior::Delete;
    let dialog = ConfirmDialog {
        title: format!("End the session {name}?"),
        consequences: consequences(row),
        action: "End session".to_owned(),
        request: format!("PUT {api_path}"),
        expected_count: None,
        back_url: page_url(context),
        then: after_deletion.filter(|_| deletes_keys).unwrap_or_else(|| "stay".to_owned()),
        message: format!("Ended the session {name}"),
        commands: Commands::default().add_curl(context, "--request PUT ", &api_path),
    };
    dialog.to_string()
}

fn consequences(row: &SessionRow) -> Vec<String> {
    let (session, keys) = (&*row.session, key_count(row.lock_count));
    let mut consequences = Vec::new();
    if row.lock_count > 0 || row.may_hide_locks {
        let hidden = if row.may_hide_locks {
            ", and any locked keys that your token cannot read"
        } else {
            ""
        };
        consequences.push(match session.behavior {
            Behavior::Release => format!("This unlocks {keys}{hidden}."),
            Behavior::Delete => format!("This deletes {keys}{hidden}."),
        });
        if !session.lock_delay().is_zero() {
            let delay = GoDuration::from_std(session.lock_delay());
            consequences.push(format!("No session can acquire these locks for {delay}."));
        }
    } else {
        consequences.push("The session holds no locks.".to_owned());
    }
    consequences.push(format!(
        "The application on {} is not stopped, and may act as the holder until it notices.",
        session.node
    ));
    consequences
}
