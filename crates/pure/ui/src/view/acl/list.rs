//! The lists of tokens, policies, roles and auth methods.

use askama::Template;
use model::acl::{AuthMethod, Policy, Role};

use super::{dialogs, grants::summary, to_list, to_one};
use crate::{
    command::Commands,
    facts::{Acls, Act, TokenRow},
    look::Look,
    page::{Dialog, List, Noun},
    url::element_id,
    view::{ICONS, button::Button, foot::Foot, joined, menu::Menu},
};

#[derive(Template)]
#[template(path = "acls.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    title: &'static str,
    tabs: Vec<Tab>,
    add: Option<Button>,
    search: String,
    columns: &'static [&'static str],
    rows: Vec<Row>,
    foot: Foot,
    commands: Commands,
    dialog: String,
}

struct Tab {
    word: &'static str,
    to: String,
    is_current: bool,
}

struct Row {
    id: String,
    name: String,
    to: String,
    /// `None` if the object is read-only in the UI.
    menu: Option<Menu>,
    /// The cells after the name column.
    cells: Vec<String>,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, acls: &Acls) -> Self {
        let (noun, columns, mut rows): (_, &[_], Vec<Row>) = match acls {
            Acls::Policies(all) => {
                let columns = &["Datacenters", "Description"];
                (Noun::Policies, columns, all.iter().map(|one| policy(look, one)).collect())
            }
            Acls::Roles(all) => {
                let columns = &["Policies and identities", "Description"];
                (Noun::Roles, columns, all.iter().map(|one| role(look, one)).collect())
            }
            Acls::AuthMethods(all) => {
                let columns = &["Type", "Description"];
                (Noun::AuthMethods, columns, all.iter().map(|one| method(look, one)).collect())
            }
            Acls::Tokens(all) => {
                let columns = &["Accessor ID", "Expires", "Roles and policies"];
                (Noun::Tokens, columns, all.iter().map(|one| token(look, one)).collect())
            }
            _ => (Noun::Tokens, &[], Vec::new()),
        };
        let (list, path) = (&look.facts.page.list, format!("acls/{}", noun.path()));
        rows.retain(|row| list.fits("", row.cells.iter().chain([&row.name]).map(|text| &**text)));
        let add = Button::link(add_word(noun), to_list(look, noun) + "/create", lacking(look));
        let (command, call) = match noun {
            Noun::Tokens => ("consul acl token list", "/v1/acl/tokens"),
            Noun::Policies => ("consul acl policy list", "/v1/acl/policies"),
            Noun::Roles => ("consul acl role list", "/v1/acl/roles"),
            Noun::AuthMethods => ("consul acl auth-method list", "/v1/acl/auth-methods"),
        };
        Self {
            look,
            icons: ICONS,
            title: word(noun),
            tabs: Noun::ALL
                .map(|other| Tab {
                    word: word(other),
                    to: to_list(look, other),
                    is_current: other == noun,
                })
                .into(),
            add: (noun != Noun::AuthMethods).then(|| add.main(true)),
            search: look.to_list(&path, &List { text: "".into(), ..list.clone() }),
            columns,
            foot: Foot::cut(look, &path, &mut rows),
            rows,
            commands: Commands::new(format!("{command}{}", look.flags()))
                .and_get(look, &look.call(call)),
            dialog: dialogs::of_list(look, acls).unwrap_or_default(),
        }
    }
}

const fn word(noun: Noun) -> &'static str {
    match noun {
        Noun::Tokens => "Tokens",
        Noun::Policies => "Policies",
        Noun::Roles => "Roles",
        Noun::AuthMethods => "Auth methods",
    }
}

const fn add_word(noun: Noun) -> &'static str {
    match noun {
        Noun::Tokens | Noun::AuthMethods => "Create token",
        Noun::Policies => "Create policy",
        Noun::Roles => "Create role",
    }
}

fn lacking(look: &Look<'_>) -> Option<String> {
    look.lacking(Act::Administer)
}

/// Builds a row, and an empty action menu for it.
fn row(look: &Look<'_>, noun: Noun, id: &str, name: &str, cells: Vec<String>) -> (Row, Menu) {
    let element = element_id("a", &[id]);
    let menu = Menu::new(format!("{element}.name")).needing(lacking(look));
    let to = to_one(look, noun, id);
    (Row { id: element, name: name.to_owned(), to, menu: None, cells }, menu)
}

fn to_delete(look: &Look<'_>, noun: Noun, id: &str) -> String {
    to_list(look, noun) + &Dialog::Delete(id.into()).query()
}

fn token(look: &Look<'_>, token: &TokenRow) -> Row {
    let id = &*token.accessor;
    let ends = token.ends.map_or_else(String::new, |end| minutes(&end.to_string()));
    let cells = vec![id.to_owned(), ends, summary(&token.grants, &token.roles)];
    let (row, menu) = row(look, Noun::Tokens, id, token.name(), cells);
    let to_clone = to_list(look, Noun::Tokens) + &Dialog::Clone(id.into()).query();
    // Tokens created by a login cannot be cloned.
    let menu = if token.auth_method.is_empty() { menu.dialog("Clone", to_clone) } else { menu };
    // Users cannot delete the token that they are logged in with.
    let menu = match is_own(look, token) {
        true => menu,
        false => menu.delete(to_delete(look, Noun::Tokens, id)),
    };
    Row { menu: Some(menu), ..row }
}

/// Returns `true` if the user is logged in with `token`.
pub(super) fn is_own(look: &Look<'_>, token: &TokenRow) -> bool {
    look.holder().is_some_and(|(_, accessor)| *accessor == token.accessor)
}

fn policy(look: &Look<'_>, policy: &Policy) -> Row {
    let cells = vec![joined(&policy.datacenters), policy.description.to_string()];
    let (row, menu) = row(look, Noun::Policies, &policy.id, &policy.name, cells);
    let menu = menu.delete(to_delete(look, Noun::Policies, &policy.id));
    Row { menu: (!policy.is_builtin()).then_some(menu), ..row }
}

fn role(look: &Look<'_>, role: &Role) -> Row {
    let cells = vec![summary(&role.grants, &[]), role.description.to_string()];
    let (row, menu) = row(look, Noun::Roles, &role.id, &role.name, cells);
    Row { menu: Some(menu.delete(to_delete(look, Noun::Roles, &role.id))), ..row }
}

fn method(look: &Look<'_>, method: &AuthMethod) -> Row {
    let cells = vec![method.kind.to_string(), method.description.to_string()];
    row(look, Noun::AuthMethods, &method.name, &method.name, cells).0
}

/// Shortens an RFC 3339 timestamp to `2026-12-18 10:41 UTC`.
pub(super) fn minutes(time: &str) -> String {
    let part = |range| time.get(range).unwrap_or_default();
    format!("{} {} UTC", part(0..10), part(11..16))
}
