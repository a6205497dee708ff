//! The ACL pages: tokens, policies, roles and auth methods.

mod dialogs;
mod grants;
mod holders;
mod list;
mod method;
mod policy;
mod role;
mod token;

use askama::Template;

use super::{ICONS, drawn};
use crate::{
    facts::Acls,
    look::Look,
    page::{Acl, Noun, Opened},
};

/// Renders an ACL list or the page of one object.
pub(super) fn render(look: &Look<'_>, acls: &Acls) -> String {
    if !look.has_access_control() {
        return drawn(&Off { look, icons: ICONS });
    }
    match acls {
        Acls::Tokens(_) | Acls::Policies(_) | Acls::Roles(_) | Acls::AuthMethods(_) => {
            drawn(&list::View::new(look, acls))
        }
        Acls::Token(token, choices) => drawn(&token::View::new(look, token.as_ref(), choices)),
        Acls::Policy(policy, holders) => {
            drawn(&policy::View::new(look, policy.as_deref(), holders))
        }
        Acls::Role(role, choices, holders) => {
            drawn(&role::View::new(look, role.as_deref(), choices, holders))
        }
        Acls::AuthMethod(method, rules) => drawn(&method::View::new(look, method, rules)),
    }
}

/// The page that explains how to enable ACLs.
#[derive(Template)]
#[template(path = "acl_off.html")]
struct Off<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
}

/// Returns the URL of an ACL list.
fn to_list(look: &Look<'_>, noun: Noun) -> String {
    look.to(&Acl { noun, open: Opened::List }.path())
}

/// Returns the URL of an ACL object.
fn to_one(look: &Look<'_>, noun: Noun, id: &str) -> String {
    look.to(&Acl { noun, open: Opened::One(id.into()) }.path())
}
