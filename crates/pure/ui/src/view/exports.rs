//! The form that exports services to a peer.
//!
//! A single `exported-services` config entry covers all peers. Each checkbox therefore carries two
//! JSON versions of its service's item in that entry: one with this peer as a consumer, and one
//! without.

use askama::Template;
use model::{config_entry::Consumer, tenancy::DEFAULT};
use serde_json::{Value, json};

use super::{ICONS, button::Button, form_error::FormError};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{ExportChoice, Exports, UiAction},
    location::full_name,
    page::{PAGE_SIZE, Tab},
};

#[derive(Template)]
#[template(path = "exports.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    exports: &'a Exports,
    peer_url: String,
    exported_url: String,
    api_path: String,
    /// JSON of the `exported-services` config entry, without the `Services` list.
    entry: String,
    /// JSON of the current `exported-services` config entry, shown as the preview.
    file: String,
    rows: Vec<Row<'a>>,
    /// Number of checkboxes shown at once. The others are hidden, and so keep their state.
    page_size: usize,
    may_export: bool,
    send: Button,
    commands: Commands,
}

struct Row<'a> {
    id: String,
    choice: &'a ExportChoice,
    name: String,
    note: String,
    /// JSON of the service with this peer as a consumer.
    json_with_peer: String,
    /// JSON of the service without this peer; empty if it has no other consumers.
    json_without_peer: String,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, exports: &'a Exports) -> Self {
        let partition = &context.data.page.location.tenancy.partition;
        let mut entry = json!({"Kind": "exported-services", "Name": &**partition});
        if !exports.meta.is_empty() {
            entry["Meta"] = json!(exports.meta);
        }
        let has_namespaces = exports.choices.iter().any(|choice| &*choice.namespace != DEFAULT);
        let rows: Vec<Row<'a>> = exports
            .choices
            .iter()
            .map(|choice| row(choice, &exports.peer, has_namespaces))
            .collect();
        let elements = rows.iter().filter_map(|row| {
            let element =
                if row.choice.is_chosen { &row.json_with_peer } else { &row.json_without_peer };
            serde_json::from_str::<Value>(element).ok()
        });
        let mut full_entry = entry.clone();
        full_entry["Services"] = elements.collect();
        let api_path = context.partition_api_path(&format!("/v1/config?cas={}", exports.index));
        let flag = context.partition_flag();
        Self {
            context,
            icons: ICONS,
            exports,
            peer_url: context.peer_url(&exports.peer, Tab::Overview),
            exported_url: context.peer_url(&exports.peer, Tab::Exported),
            entry: entry.to_string(),
            file: serde_json::to_string_pretty(&full_entry).unwrap_or_default(),
            rows,
            page_size: PAGE_SIZE,
            may_export: context.missing_permission(UiAction::ExportServices).is_none(),
            send: Button::submit(
                "Export services",
                context.missing_permission(UiAction::ExportServices),
            ),
            commands: Commands::new(format!("consul config write{flag} exported-services.json"))
                .add_curl(context, "--request PUT --data @exported-services.json ", &api_path)
                .with_note("Save the preview as exported-services.json, then run:"),
            api_path,
        }
    }
}

fn row<'a>(choice: &'a ExportChoice, peer: &str, has_namespaces: bool) -> Row<'a> {
    let element = |consumers: Vec<Consumer>| {
        let mut element = json!({"Name": &*choice.name, "Consumers": consumers});
        if &*choice.namespace != DEFAULT {
            element["Namespace"] = (&*choice.namespace).into();
        }
        element.to_string()
    };
    let consumer = Consumer { peer: peer.into(), ..Consumer::default() };
    let others = &choice.others;
    Row {
        id: choice.element_id(),
        name: match &*choice.name {
            "*" if has_namespaces => format!("All services in {}", choice.namespace),
            "*" => "All services".to_owned(),
            name => full_name(&choice.namespace, name),
        },
        note: match (&*choice.name, choice.exists, others.len()) {
            ("*", ..) => "including services registered later".to_owned(),
            (_, false, _) => "no instances".to_owned(),
            (_, true, 0) => String::new(),
            (_, true, 1) => "exported to 1 other consumer".to_owned(),
            (_, true, count) => format!("exported to {count} other consumers"),
        },
        json_with_peer: element(others.iter().cloned().chain([consumer]).collect()),
        json_without_peer: if others.is_empty() { String::new() } else { element(others.clone()) },
        choice,
    }
}
