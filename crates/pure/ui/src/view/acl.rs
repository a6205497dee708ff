//! The ACL pages: tokens, policies, roles and auth methods.

mod dialogs;
mod grants;
mod list;
mod method;
mod policy;
mod role;
mod token;
mod used_by;

use askama::Template;

use super::{ICONS, render_template};
use crate::{
    context::RenderContext,
    data::Acls,
    page::{Acl, AclKind, AclView},
};

/// Renders an ACL list or the page of one object.
pub(super) fn render(context: &RenderContext<'_>, acls: &Acls) -> String {
    if !context.acls_enabled() {
        return render_template(&DisabledView { context, icons: ICONS });
    }
    match acls {
        Acls::Tokens(_) | Acls::Policies(_) | Acls::Roles(_) | Acls::AuthMethods(_) => {
            render_template(&list::View::new(context, acls))
        }
        Acls::Token(token, choices) => {
            render_template(&token::View::new(context, token.as_ref(), choices))
        }
        Acls::Policy(policy, holders) => {
            render_template(&policy::View::new(context, policy.as_deref(), holders))
        }
        Acls::Role(role, choices, holders) => {
            render_template(&role::View::new(context, role.as_deref(), choices, holders))
        }
        Acls::AuthMethod(method, rules) => {
            render_template(&method::View::new(context, method, rules))
        }
    }
}

/// The page that explains how to enable ACLs.
#[derive(Template)]
#[template(path = "acl_off.html")]
struct DisabledView<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
}

/// Returns the URL of an ACL list.
fn to_list(context: &RenderContext<'_>, kind: AclKind) -> String {
    context.to(&Acl { kind, open: AclView::List }.path())
}

/// Returns the URL of an ACL object.
fn to_object(context: &RenderContext<'_>, kind: AclKind, id: &str) -> String {
    context.to(&Acl { kind, open: AclView::One(id.into()) }.path())
}
