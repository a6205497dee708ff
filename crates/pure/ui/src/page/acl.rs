//! Paths of the ACL pages: `acls/tokens`, `acls/policies/create`, `acls/roles/ID`.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url;

/// An ACL list page, or the page of one ACL object.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AclPage {
    pub kind: AclKind,
    pub open: AclView,
}

/// A type of ACL object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AclKind {
    Tokens,
    Policies,
    Roles,
    AuthMethods,
}

/// The view shown on an ACL page: a list, a creation form or one object.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AclView {
    List,
    /// The form that creates an object.
    New,
    /// The detail view of the object with this ID, accessor ID or name.
    Detail(Str),
}

impl AclKind {
    /// All ACL object types, in tab order.
    pub(crate) const ALL: [Self; 4] =
        [Self::Tokens, Self::Policies, Self::Roles, Self::AuthMethods];

    /// Returns the URL path segment of the list page for this ACL object type.
    pub(crate) const fn path(self) -> &'static str {
        match self {
            Self::Tokens => "tokens",
            Self::Policies => "policies",
            Self::Roles => "roles",
            Self::AuthMethods => "auth-methods",
        }
    }

    /// Returns the singular display name of the ACL object type.
    pub(crate) const fn singular_name(self) -> &'static str {
        match self {
            Self::Tokens => "token",
            Self::Policies => "policy",
            Self::Roles => "role",
            Self::AuthMethods => "auth method",
        }
    }
}

impl AclPage {
    /// Parses the path segments after `acls`.
    pub(super) fn parse(parts: &[&str]) -> Option<Self> {
        let Some((first, rest)) = parts.split_first().filter(|(first, _)| !first.is_empty()) else {
            return Some(Self { kind: AclKind::Tokens, open: AclView::List });
        };
        let kind = AclKind::ALL.into_iter().find(|kind| kind.path() == *first)?;
        let open = match rest.first() {
            None | Some(&"") => AclView::List,
            Some(&"create") if kind != AclKind::AuthMethods => AclView::New,
            Some(name) => AclView::Detail((*name).into()),
        };
        Some(Self { kind, open })
    }

    /// Returns the path relative to the datacenter.
    pub(crate) fn path(&self) -> String {
        let list = format!("acls/{}", self.kind.path());
        match &self.open {
            AclView::List => list,
            AclView::New => list + "/create",
            AclView::Detail(name) => format!("{list}/{}", url::encode_segment(name)),
        }
    }
}
