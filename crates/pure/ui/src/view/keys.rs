//! The KV browser: a folder listing next to the selected key.

use askama::Template;
use syntax::shell::quoted;

use super::{
    ICONS,
    button::Button,
    foot::Foot,
    key::{Editor, NewKey, delete, size},
};
use crate::{
    command::Commands,
    facts::{Act, KeyRow, Keys, Open},
    look::Look,
    page::{Dialog, List},
    url,
};

#[derive(Template)]
#[template(path = "keys.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    /// The folder's name.
    title: &'a str,
    /// Name and URL of each parent folder.
    path: Vec<(&'a str, String)>,
    add: Button,
    search: String,
    rows: Vec<Row<'a>>,
    foot: Foot,
    editor: String,
    commands: Commands,
    dialog: String,
}

struct Row<'a> {
    id: String,
    name: &'a str,
    /// URL of the row's page; empty if a browser would normalize it to another path.
    to: String,
    is_open: bool,
    /// Empty for a folder.
    size: String,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, keys: &'a Keys) -> Self {
        let (folder, list) = (&*keys.folder, &look.facts.page.list);
        let to_folder = |folder: &str| look.to(&format!("kv/{}", url::path(folder)));
        let open = match &keys.open {
            Open::Key(entry, _) => &*entry.key,
            _ => "",
        };
        let found = keys.rows.iter().filter(|row| list.fits("", [&*row.key]));
        let mut rows: Vec<Row<'a>> = found.map(|key| row(look, folder, open, key)).collect();
        let mut path = parents(folder);
        let title = path.pop().map(|(name, _)| name).unwrap_or_default();
        let editor = match &keys.open {
            Open::New => NewKey::new(look, folder).to_string(),
            Open::Nothing => String::new(),
            Open::Key(entry, holder) => Editor::new(look, entry, holder.as_deref()).to_string(),
        };
        let dialog = match (look.dialog(), &keys.open) {
            (Some(Dialog::Delete(_)), Open::Key(entry, _)) => delete(look, entry).to_string(),
            _ => String::new(),
        };
        let commands = match editor.is_empty() {
            true => {
                Commands::new(format!("consul kv get{} -keys {}", look.flags(), quoted(folder)))
                    .and_get(
                        look,
                        &look.call(&format!("/v1/kv/{}?keys&separator=/", url::api_path(folder))),
                    )
            }
            false => Commands::default(),
        };
        let here = look.facts.page.path();
        let here = here.split('?').next().unwrap_or_default();
        let text = List { text: "".into(), ..list.clone() };
        Self {
            look,
            icons: ICONS,
            title,
            path: path.into_iter().map(|(name, folder)| (name, to_folder(folder))).collect(),
            add: Button::link("Add key", to_folder(folder) + "create", look.lacking(Act::Write)),
            search: format!("{}{here}{}", look.shell.base, text.query()),
            foot: Foot::cut(look, &format!("kv/{}", url::path(folder)), &mut rows),
            rows,
            editor,
            commands,
            dialog,
        }
    }
}

/// Returns the name and path of each folder from the root down to `folder`.
fn parents(folder: &str) -> Vec<(&str, &str)> {
    let ends = folder.match_indices('/').map(|(at, _)| at);
    let mut start = 0;
    ends.map(|end| {
        let name = folder.get(start..end).unwrap_or_default();
        start = end + 1;
        (name, folder.get(..=end).unwrap_or_default())
    })
    .collect()
}

fn row<'a>(look: &Look<'_>, folder: &str, open: &str, row: &'a KeyRow) -> Row<'a> {
    let (key, escaped) = (&*row.key, url::path(&row.key));
    let path = match row.size {
        None => format!("kv/{escaped}"),
        Some(_) => format!("kv/{escaped}/edit"),
    };
    let name = key.get(folder.len()..).unwrap_or_default();
    Row {
        id: url::element_id(if row.size.is_some() { "k" } else { "f" }, &[key]),
        name: if name.is_empty() { "(this folder)" } else { name },
        to: if url::survives(key) { look.to(&path) } else { String::new() },
        is_open: key == open,
        size: row.size.map(size).unwrap_or_default(),
    }
}
