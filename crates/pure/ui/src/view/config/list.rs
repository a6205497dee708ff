//! The list of config entries.

use askama::Template;
use model::config_entry::KINDS;

use super::deletion;
use crate::{
    command::Commands,
    context::{Badge, RenderContext, Tone},
    data::{ConfigList, ConfigRow},
    page::{ConfigPage, Dialog, ListOptions},
    url,
    view::{ICONS, bar::FilterBar, button::Button, footer::ListFooter, joined, menu::Menu},
};

#[derive(Template)]
#[template(path = "config_list.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    create: Button,
    /// The read permissions that the user lacks, joined with commas.
    missing_reads: String,
    bar: FilterBar,
    is_filtered: bool,
    rows: Vec<Row<'a>>,
    warning: Badge,
    footer: ListFooter,
    commands: Commands,
    dialog: String,
}

struct Row<'a> {
    id: String,
    entry: &'a ConfigRow,
    /// URL of the entry's page; empty if a browser would resolve the name to another path.
    href: String,
    menu: Menu,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, entries: &'a ConfigList) -> Self {
        let list = &context.data.page.list;
        let known_kind = |kind: &str| KINDS.into_iter().find(|known| *known == kind);
        let mut found: Vec<&ConfigRow> =
            entries.rows.iter().filter(|row| list.matches("", [&*row.name, &*row.kind])).collect();
        let kinds = found.iter().filter_map(|row| Some((known_kind(&row.kind)?, Tone::None)));
        let kinds: Vec<_> = kinds.collect();
        found.retain(|row| list.matches_status(&row.kind));
        let footer = ListFooter::paginate(context, &mut found);
        let selected_kind = known_kind(&list.status);
        let (new_kind, missing_permission) = match &entries.creatable_kind {
            Ok(kind) => (selected_kind.unwrap_or(kind), None),
            Err(permission) => ("", Some(permission.to_string())),
        };
        let create_url = context.href(&ConfigPage::new_path(new_kind, ""));
        let deleted = match context.dialog() {
            Some(Dialog::Delete(id)) => entries.rows.iter().find(|row| element_id(row) == **id),
            _ => None,
        };
        let kind = selected_kind.unwrap_or("service-defaults");
        Self {
            context,
            icons: ICONS,
            create: Button::link("Create entry", create_url, missing_permission).main(true),
            missing_reads: joined(&entries.missing_reads),
            bar: FilterBar::new(context, "config", "Search name or kind", &kinds),
            is_filtered: *list != ListOptions::default(),
            rows: found.into_iter().map(|entry| Row::new(context, entry)).collect(),
            warning: Badge::small(Tone::Warn, "warning", "Warning"),
            footer,
            commands: Commands::new(format!("consul config list{} -kind {kind}", context.flags()))
                .add_curl_get(context, &context.api_path(&format!("/v1/config/{kind}"))),
            dialog: deleted.map(|row| deletion::dialog(context, row)).unwrap_or_default(),
        }
    }
}

impl<'a> Row<'a> {
    fn new(context: &RenderContext<'_>, entry: &'a ConfigRow) -> Self {
        let id = element_id(entry);
        let path = ConfigPage::entry_path(&entry.kind, &entry.name);
        Self {
            entry,
            href: if url::is_normalized(&path) { context.href(&path) } else { String::new() },
            menu: Menu::new(format!("{id}.name"))
                .with_missing_permission(entry.missing_to_delete.as_deref().map(str::to_owned))
                .with_delete(context.href("config") + &Dialog::Delete(id.as_str().into()).query()),
            id,
        }
    }
}

fn element_id(row: &ConfigRow) -> String {
    url::element_id("c", &[&row.kind, &row.name])
}
