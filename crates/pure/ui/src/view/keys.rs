//! The KV browser: a folder listing next to the selected key.

use askama::Template;
use syntax::shell::{quote_arguments, quoted};

use super::{
    ICONS,
    button::Button,
    confirm::{ConfirmDialog, key_count},
    footer::ListFooter,
    key::{KeyEditor, NewKeyForm, delete_dialog, format_size, kv_commands},
    menu::Menu,
    sessions::end_dialog,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{FolderContents, KeyRow, KeySelection, Keys, UiAction, parent_folder},
    page::{Dialog, ListOptions, PageKind},
    url,
};

#[derive(Template)]
#[template(path = "keys.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The folder's name.
    title: &'a str,
    /// Breadcrumbs: the name and URL of each parent folder.
    path: Vec<(&'a str, String)>,
    /// The button that deletes the folder, on the page of a folder that has keys.
    delete: Option<Button>,
    add: Button,
    search: String,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
    editor: String,
    commands: Commands,
    dialog: String,
}

struct Row<'a> {
    id: String,
    name: &'a str,
    /// URL of the row's page. It is empty if the key contains `.` or `..` segments, which a browser
    /// would resolve to another path.
    href: String,
    is_open: bool,
    is_locked: bool,
    /// Formatted size of the value; empty for a folder.
    size: String,
    /// Action menu; `None` if the user cannot delete the row.
    menu: Option<Menu>,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, keys: &'a Keys) -> Self {
        let (folder, list) = (&*keys.folder, &context.data.page.list);
        let folder_url = |folder: &str| context.href(&format!("kv/{}", url::encode_path(folder)));
        let open = match &keys.open {
            KeySelection::Key(entry, _) => &*entry.key,
            _ => "",
        };
        let mut found: Vec<&KeyRow> = keys.rows.iter().collect();
        let footer = ListFooter::paginate(context, &mut found);
        let rows = found.into_iter().map(|key| row(context, folder, open, key)).collect();
        let mut path = breadcrumbs(folder);
        let title = path.pop().map(|(name, _)| name).unwrap_or_default();
        let editor = match &keys.open {
            KeySelection::New => NewKeyForm::new(context, folder).to_string(),
            KeySelection::Empty => String::new(),
            KeySelection::Key(entry, holder) => {
                KeyEditor::new(context, entry, holder.as_ref()).to_string()
            }
        };
        // Browsers and curl resolve `a/../` to the root, which would delete every key.
        let is_deletable = editor.is_empty() && !folder.is_empty() && url::is_normalized(folder);
        let dialog = match (context.dialog(), &keys.open) {
            (Some(Dialog::Delete(_)), KeySelection::Key(entry, _)) => {
                delete_dialog(context, entry).to_string()
            }
            (_, KeySelection::Key(_, holder)) => {
                end_dialog(context, holder.as_slice(), Some(folder_url(folder)))
            }
            _ => match keys.contents {
                Some(contents) if contents.keys > 0 && is_deletable => {
                    delete_folder_dialog(context, folder, contents).to_string()
                }
                _ => String::new(),
            },
        };
        let delete = (is_deletable && !keys.rows.is_empty()).then(|| {
            let href = folder_url(folder) + &Dialog::Delete(keys.folder.clone()).query();
            let missing_permission = keys.missing_to_delete.as_deref().map(str::to_owned);
            Button::dialog("Delete folder", href, missing_permission)
        });
        let commands = if editor.is_empty() {
            kv_commands(
                folder,
                [format!("consul kv get{} -keys {}", context.flags(), quoted(folder))],
            )
            .add_curl_get(
                context,
                &context
                    .api_path(&format!("/v1/kv/{}?keys&separator=/", url::encode_api_path(folder))),
            )
        } else {
            Commands::default()
        };
        let page_path = context.data.page.path();
        let page_path = page_path.split('?').next().unwrap_or_default();
        let list_without_search = ListOptions { text: "".into(), ..list.clone() };
        Self {
            context,
            icons: ICONS,
            title,
            path: path.into_iter().map(|(name, folder)| (name, folder_url(folder))).collect(),
            delete,
            add: Button::link(
                "Add key",
                folder_url(folder) + "create",
                context.missing_permission(UiAction::WriteKeys),
            )
            .main(matches!(context.data.page.topic, PageKind::Keys { .. })),
            search: format!("{}{page_path}{}", context.shell.base, list_without_search.query()),
            footer,
            rows,
            editor,
            commands,
            dialog,
        }
    }
}

fn delete_folder_dialog(
    context: &RenderContext<'_>,
    folder: &str,
    contents: FolderContents,
) -> ConfirmDialog {
    let folder_url = |folder: &str| context.href(&format!("kv/{}", url::encode_path(folder)));
    let api_path =
        |query: &str| context.api_path(&format!("/v1/kv/{}?{query}", url::encode_api_path(folder)));
    let keys = key_count(contents.keys);
    let mut consequences =
        vec![format!("This deletes {keys}, counting all subfolders. It cannot be undone.")];
    if contents.locked_keys > 0 {
        consequences.push(format!("Sessions hold locks on {} of them.", contents.locked_keys));
    }
    let flags = context.flags();
    ConfirmDialog {
        title: format!("Delete the folder {folder}?"),
        consequences,
        action: format!("Delete {keys}"),
        request: format!("DELETE {}", api_path("recurse")),
        expected_count: Some((api_path("keys"), contents.keys)),
        back_url: folder_url(folder),
        then: folder_url(parent_folder(folder)),
        message: format!("Deleted {folder}"),
        commands: kv_commands(
            folder,
            [format!("consul kv delete{flags} -recurse {}", quote_arguments(&[folder]))],
        )
        .add_curl_delete(context, &api_path("recurse")),
    }
}

/// Returns the name and path of each folder from the root down to `folder`.
fn breadcrumbs(folder: &str) -> Vec<(&str, &str)> {
    let ends = folder.match_indices('/').map(|(index, _)| index);
    let mut start = 0;
    ends.map(|end| {
        let name = folder.get(start..end).unwrap_or_default();
        start = end + 1;
        (name, folder.get(..=end).unwrap_or_default())
    })
    .collect()
}

fn row<'a>(context: &RenderContext<'_>, folder: &str, open: &str, row: &'a KeyRow) -> Row<'a> {
    let (key, escaped) = (&*row.key, url::encode_path(&row.key));
    let path = match row.size {
        None => format!("kv/{escaped}"),
        Some(_) => format!("kv/{escaped}/edit"),
    };
    let name = key.get(folder.len()..).unwrap_or_default();
    let id = url::element_id(if row.size.is_some() { "k" } else { "f" }, &[key]);
    let menu = (row.may_delete && url::is_normalized(key)).then(|| {
        let href = context.href(&path) + &Dialog::Delete(row.key.clone()).query();
        Menu::new(format!("{id}.name")).with_delete(href)
    });
    Row {
        id,
        menu,
        name: if name.is_empty() { "(this folder)" } else { name },
        href: if url::is_normalized(key) { context.href(&path) } else { String::new() },
        is_open: key == open,
        is_locked: row.is_locked,
        size: row.size.map(format_size).unwrap_or_default(),
    }
}
