//! The lists of tokens, policies, roles and auth methods.

use askama::Template;
use model::acl::{AuthMethod, Policy, Role};

use super::{dialogs, grants::labels, list_url, object_url};
use crate::{
    command::Commands,
    context::{RenderContext, Tone},
    data::{AclData, TokenRow, UiAction},
    page::{AclKind, Dialog, Sort},
    url::element_id,
    view::{ICONS, bar::FilterBar, button::Button, footer::ListFooter, joined, menu::Menu},
};

#[derive(Template)]
#[template(path = "acls.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    title: &'static str,
    tabs: Vec<Tab>,
    add: Option<Button>,
    bar: FilterBar,
    /// URL of the list without search and filter.
    all_url: String,
    is_sortable: bool,
    columns: &'static [&'static str],
    rows: Vec<Row>,
    footer: ListFooter,
    commands: Commands,
    dialog: String,
}

struct Tab {
    word: &'static str,
    href: String,
    is_current: bool,
}

struct Row {
    id: String,
    name: String,
    href: String,
    /// Action menu; `None` if the object is read-only in the UI.
    menu: Option<Menu>,
    /// The cells after the name column.
    cells: Vec<String>,
    /// The policies, roles and identities of a token or role, for the last column.
    grants: Option<Vec<String>>,
    /// `true` for the token that the user is logged in with.
    is_own: bool,
    /// The scope of a token; empty for other objects.
    scope: &'static str,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, acls: &AclData) -> Self {
        let (kind, columns, mut rows): (_, &[_], Vec<Row>) = match acls {
            AclData::Policies(all) => {
                let columns = &["Datacenters", "Description"];
                (
                    AclKind::Policies,
                    columns,
                    all.iter().map(|item| policy_row(context, item)).collect(),
                )
            }
            AclData::Roles(all) => {
                let columns = &["Description", "Policies and identities"];
                (AclKind::Roles, columns, all.iter().map(|item| role_row(context, item)).collect())
            }
            AclData::AuthMethods(all) => {
                let columns = &["Type", "Maximum token TTL", "Description"];
                (
                    AclKind::AuthMethods,
                    columns,
                    all.iter().map(|item| auth_method_row(context, item)).collect(),
                )
            }
            AclData::Tokens(all) => {
                let columns = &["Accessor ID", "Scope", "Expires", "Roles and policies"];
                (AclKind::Tokens, columns, token_rows(context, all))
            }
            _ => (AclKind::Tokens, &[], Vec::new()),
        };
        let (list, path) = (&context.data.page.list, format!("acls/{}", kind.path()));
        rows.retain(|row| {
            let texts = row.cells.iter().chain(row.grants.iter().flatten()).chain([&row.name]);
            list.matches("", texts.map(|text| &**text))
        });
        let bar = if kind == AclKind::Tokens {
            let scopes: Vec<_> = rows.iter().map(|row| (row.scope, Tone::Ok)).collect();
            rows.retain(|row| list.matches_status(row.scope));
            FilterBar::new(context, &path, search_label(kind), &scopes).with_facet_name("scope")
        } else {
            FilterBar::search_only(context, &path, search_label(kind))
        };
        let add = Button::link(
            create_label(kind),
            list_url(context, kind) + "/create",
            missing_permission(context),
        );
        let (command, api_path) = match kind {
            AclKind::Tokens => ("consul acl token list", "/v1/acl/tokens"),
            AclKind::Policies => ("consul acl policy list", "/v1/acl/policies"),
            AclKind::Roles => ("consul acl role list", "/v1/acl/roles"),
            AclKind::AuthMethods => ("consul acl auth-method list", "/v1/acl/auth-methods"),
        };
        Self {
            context,
            icons: ICONS,
            title: kind_label(kind),
            tabs: AclKind::ALL
                .map(|other| Tab {
                    word: kind_label(other),
                    href: list_url(context, other),
                    is_current: other == kind,
                })
                .into(),
            add: (kind != AclKind::AuthMethods).then(|| add.main(true)),
            bar,
            all_url: list_url(context, kind),
            is_sortable: kind == AclKind::Tokens,
            columns,
            footer: ListFooter::paginate(context, &mut rows),
            rows,
            commands: Commands::new(format!("{command}{}", context.flags()))
                .add_curl_get(context, &context.api_path(api_path)),
            dialog: dialogs::render_for_list(context, acls).unwrap_or_default(),
        }
    }
}

const fn kind_label(kind: AclKind) -> &'static str {
    match kind {
        AclKind::Tokens => "Tokens",
        AclKind::Policies => "Policies",
        AclKind::Roles => "Roles",
        AclKind::AuthMethods => "Auth methods",
    }
}

const fn search_label(kind: AclKind) -> &'static str {
    match kind {
        AclKind::Tokens => "Search tokens",
        AclKind::Policies => "Search policies",
        AclKind::Roles => "Search roles",
        AclKind::AuthMethods => "Search auth methods",
    }
}

const fn create_label(kind: AclKind) -> &'static str {
    match kind {
        AclKind::Tokens | AclKind::AuthMethods => "Create token",
        AclKind::Policies => "Create policy",
        AclKind::Roles => "Create role",
    }
}

fn missing_permission(context: &RenderContext<'_>) -> Option<String> {
    context.missing_permission(UiAction::ManageAcls)
}

/// Builds a row, and an empty action menu for it.
fn row(
    context: &RenderContext<'_>,
    kind: AclKind,
    id: &str,
    name: &str,
    cells: Vec<String>,
) -> (Row, Menu) {
    let element = element_id("a", &[id]);
    let menu =
        Menu::new(format!("{element}.name")).with_missing_permission(missing_permission(context));
    let href = object_url(context, kind, id);
    (
        Row {
            id: element,
            name: name.to_owned(),
            href,
            menu: None,
            cells,
            grants: None,
            is_own: false,
            scope: "",
        },
        menu,
    )
}

fn delete_url(context: &RenderContext<'_>, kind: AclKind, id: &str) -> String {
    list_url(context, kind) + &Dialog::Delete(id.into()).query()
}

/// Builds the rows in the selected order. By default, the token that expires first is at the top.
fn token_rows(context: &RenderContext<'_>, tokens: &[TokenRow]) -> Vec<Row> {
    let mut tokens: Vec<&TokenRow> = tokens.iter().collect();
    tokens.sort_by_cached_key(|token| token.name().to_lowercase());
    if context.data.page.list.sort == Sort::Severity {
        tokens.sort_by_key(|token| (token.expires_at.is_none(), token.expires_at));
    }
    tokens.into_iter().map(|token| token_row(context, token)).collect()
}

fn token_row(context: &RenderContext<'_>, token: &TokenRow) -> Row {
    let id = &*token.accessor;
    let expires = token
        .expires_at
        .map_or_else(|| "Never".to_owned(), |expires_at| format_to_minute(&expires_at.to_string()));
    let scope = if token.local { "Local" } else { "Global" };
    let cells = vec![id.to_owned(), scope.to_owned(), expires];
    let (row, menu) = row(context, AclKind::Tokens, id, token.name(), cells);
    let menu = menu.with_edit_link("Show or copy secret", row.href.clone());
    let clone_url = list_url(context, AclKind::Tokens) + &Dialog::Clone(id.into()).query();
    // Tokens created by a login cannot be cloned.
    let menu =
        if token.auth_method.is_empty() { menu.with_dialog("Clone", clone_url) } else { menu };
    // Users cannot delete the token that they are logged in with.
    let is_own = is_current_token(context, token);
    let menu =
        if is_own { menu } else { menu.with_delete(delete_url(context, AclKind::Tokens, id)) };
    Row {
        menu: Some(menu),
        grants: Some(labels(&token.grants, &token.roles)),
        is_own,
        scope,
        ..row
    }
}

/// Returns `true` if the user is logged in with `token`.
pub(super) fn is_current_token(context: &RenderContext<'_>, token: &TokenRow) -> bool {
    context.holder().is_some_and(|(_, accessor)| *accessor == token.accessor)
}

fn policy_row(context: &RenderContext<'_>, policy: &Policy) -> Row {
    let datacenters =
        if policy.datacenters.is_empty() { "All".to_owned() } else { joined(&policy.datacenters) };
    let cells = vec![datacenters, policy.description.to_string()];
    let (row, menu) = row(context, AclKind::Policies, &policy.id, &policy.name, cells);
    let menu = menu.with_delete(delete_url(context, AclKind::Policies, &policy.id));
    Row { menu: (!policy.is_builtin()).then_some(menu), ..row }
}

fn role_row(context: &RenderContext<'_>, role: &Role) -> Row {
    let cells = vec![role.description.to_string()];
    let (row, menu) = row(context, AclKind::Roles, &role.id, &role.name, cells);
    let menu = Some(menu.with_delete(delete_url(context, AclKind::Roles, &role.id)));
    Row { menu, grants: Some(labels(&role.grants, &[])), ..row }
}

fn auth_method_row(context: &RenderContext<'_>, method: &AuthMethod) -> Row {
    let ttl = method.max_token_ttl;
    let ttl = if ttl.0 == 0 { "None".to_owned() } else { ttl.to_string() };
    let cells = vec![method.kind.to_string(), ttl, method.description.to_string()];
    row(context, AclKind::AuthMethods, &method.name, &method.name, cells).0
}

/// Shortens an RFC 3339 timestamp to `2026-12-18 10:41 UTC`.
pub(super) fn format_to_minute(time: &str) -> String {
    let part = |range| time.get(range).unwrap_or_default();
    format!("{} {} UTC", part(0..10), part(11..16))
}
