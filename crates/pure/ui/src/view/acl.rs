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
    data::AclData,
    page::{AclKind, AclPage, AclView},
};

/// Renders an ACL list or the page of one object.
pub(super) fn render(context: &RenderContext<'_>, acls: &AclData) -> String {
    if !context.acls_enabled() {
        return render_template(&DisabledView { context, icons: ICONS });
    }
    match acls {
        AclData::Tokens(_) | AclData::Policies(_) | AclData::Roles(_) | AclData::AuthMethods(_) => {
            render_template(&list::View::new(context, acls))
        }
        AclData::Token(token, choices) => {
            render_template(&token::View::new(context, token.as_ref(), choices))
        }
        AclData::Policy(policy, used_by) => {
            render_template(&policy::View::new(context, policy.as_deref(), used_by))
        }
        AclData::Role(role, choices, used_by) => {
            render_template(&role::View::new(context, role.as_deref(), choices, used_by))
        }
        AclData::AuthMethod(method, rules) => {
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
fn list_url(context: &RenderContext<'_>, kind: AclKind) -> String {
    context.href(&AclPage { kind, open: AclView::List }.path())
}

/// Returns the URL of an ACL object.
fn object_url(context: &RenderContext<'_>, kind: AclKind, id: &str) -> String {
    context.href(&AclPage { kind, open: AclView::Detail(id.into()) }.path())
}
