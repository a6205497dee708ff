//! The pages that edit or create a config entry as JSON.

use askama::{Template, filters::HtmlSafe};
use model::{Tenancy, config_entry::KINDS};
use serde_json::{Value, json};

use super::{
    deletion::{self, entry_api_path, entry_flags},
    examples::example,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{ConfigDocument, ConfigDraft, HIDDEN_KEY},
    page::{ConfigPage, Dialog, ListOptions},
    view::{ICONS, button::Button, code_field::CodeField, form_error::FormError},
};

#[derive(Template)]
#[template(path = "config_entry.html")]
pub(super) struct EntryView<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    entry: &'a ConfigDocument,
    /// URL of the list of entries of the same kind.
    kind_url: String,
    delete: Button,
    form: EntryForm,
    commands: Commands,
    dialog: String,
}

#[derive(Template)]
#[template(path = "config_new.html")]
pub(super) struct DraftView<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The name and URL of each kind, and `true` for the selected one.
    kinds: Vec<(&'static str, String, bool)>,
    form: EntryForm,
    commands: Commands,
}

/// The form that `assets/editor/entry.js` reviews and submits.
#[derive(Clone, Debug, Template)]
#[template(path = "config_form.html")]
struct EntryForm {
    script_url: String,
    /// API path of the write, with the expected index.
    api_path: String,
    /// Index of the version in the form; 0 for a new entry.
    index: u64,
    /// JSON object of the fields that the text may not change, because they select the entry.
    identity: String,
    /// API path from which the hidden private key is read; empty if there is none.
    key_path: String,
    /// URL of the entry's page.
    then: String,
    field: CodeField,
    review: Button,
}

impl HtmlSafe for EntryForm {}

impl<'a> EntryView<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, entry: &'a ConfigDocument) -> Self {
        let (row, index) = (&entry.row, entry.row.modify_index);
        let page_url = context.href(&ConfigPage::entry_path(&row.kind, &row.name));
        let mut identity = identity(&entry.tenancy);
        identity["Kind"] = (&*row.kind).into();
        identity["Name"] = (&*row.name).into();
        let mut hint = format!("Saved only if the entry has not changed since index {index}.");
        let mut key_path = String::new();
        if entry.has_hidden_key {
            hint += &format!(" Leave PrivateKey as {HIDDEN_KEY} to keep the stored key.");
            key_path = context.api_path(&entry_api_path(row));
        }
        if row.kind.as_ref() == "service-intentions" && entry.json.contains("\"LegacyID\":") {
            hint +=
                " Saving removes each LegacyID, so those intentions can no longer be read by ID.";
        }
        let missing_to_write = entry.missing_to_write.as_deref();
        let form = EntryForm {
            identity: identity.to_string(),
            key_path,
            then: page_url.clone(),
            ..EntryForm::new(context, index, entry.json.to_string(), hint, missing_to_write)
        };
        let same_kind = ListOptions { status: row.kind.clone(), ..ListOptions::default() };
        let read = format!("consul config read{} > entry.json", entry_flags(context, row));
        Self {
            context,
            icons: ICONS,
            entry,
            kind_url: context.list_url("config", &same_kind),
            delete: Button::dialog(
                "Delete",
                page_url + &Dialog::Delete(row.name.clone()).query(),
                row.missing_to_delete.as_deref().map(str::to_owned),
            ),
            commands: form.add_commands(context, Commands::new(read)),
            form,
            dialog: match context.dialog() {
                Some(Dialog::Delete(_)) => deletion::dialog(context, row),
                _ => String::new(),
            },
        }
    }
}

impl<'a> DraftView<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, draft: &'a ConfigDraft) -> Self {
        let text = format!("{:#}", example(&draft.kind, &draft.name, &draft.tenancy.partition));
        let hint = "Fill in the example. An existing entry is never overwritten.".to_owned();
        let form = EntryForm {
            identity: identity(&draft.tenancy).to_string(),
            then: context.href("config/{Kind}/{Name}"),
            ..EntryForm::new(context, 0, text, hint, draft.missing_to_write.as_deref())
        };
        let choice = |kind: &'static str| {
            (kind, context.href(&ConfigPage::new_path(kind, &draft.name)), *draft.kind == *kind)
        };
        let commands = Commands::default().with_note("Save the text as entry.json, then run:");
        Self {
            context,
            icons: ICONS,
            kinds: KINDS.map(choice).into(),
            commands: form.add_commands(context, commands),
            form,
        }
    }
}

impl EntryForm {
    fn new(
        context: &RenderContext<'_>,
        index: u64,
        text: String,
        hint: String,
        missing_permission: Option<&str>,
    ) -> Self {
        Self {
            script_url: context.asset("editor.js"),
            api_path: context.api_path(&format!("/v1/config?cas={index}")),
            index,
            identity: String::new(),
            key_path: String::new(),
            then: String::new(),
            field: CodeField {
                label: "Entry as JSON",
                text,
                hint,
                syntax: "json",
                is_read_only: missing_permission.is_some(),
                ..CodeField::default()
            },
            review: Button::submit("Review changes", missing_permission.map(str::to_owned)),
        }
    }

    fn add_commands(&self, context: &RenderContext<'_>, commands: Commands) -> Commands {
        let (flags, index) = (context.flags(), self.index);
        commands
            .add_command(format!(
                "consul config write{flags} -cas -modify-index {index} entry.json"
            ))
            .add_curl(context, "--request PUT --data @entry.json ", &self.api_path)
    }
}

fn identity(tenancy: &Tenancy) -> Value {
    json!({"Partition": &*tenancy.partition, "Namespace": &*tenancy.namespace})
}
