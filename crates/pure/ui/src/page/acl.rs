//! Paths of the ACL pages: `acls/tokens`, `acls/policies/create`, `acls/roles/ID`.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url;

/// An ACL list page, or the page of one ACL object.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Acl {
    pub noun: Noun,
    pub open: Opened,
}

/// A type of ACL object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Noun {
    Tokens,
    Policies,
    Roles,
    AuthMethods,
}

/// The view of an ACL page.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Opened {
    List,
    /// The form that creates an object.
    New,
    /// The object with this ID, accessor ID or name.
    One(Str),
}

impl Noun {
    /// All types, in tab order.
    pub(crate) const ALL: [Self; 4] =
        [Self::Tokens, Self::Policies, Self::Roles, Self::AuthMethods];

    /// Returns the path segment of the type's list.
    pub(crate) const fn path(self) -> &'static str {
        match self {
            Self::Tokens => "tokens",
            Self::Policies => "policies",
            Self::Roles => "roles",
            Self::AuthMethods => "auth-methods",
        }
    }

    /// Returns the singular display name.
    pub(crate) const fn one(self) -> &'static str {
        match self {
            Self::Tokens => "token",
            Self::Policies => "policy",
            Self::Roles => "role",
            Self::AuthMethods => "auth method",
        }
    }
}

impl Acl {
    /// Parses the path segments after `acls`.
    pub(super) fn parse(parts: &[&str]) -> Option<Self> {
        let Some((first, rest)) = parts.split_first().filter(|(first, _)| !first.is_empty()) else {
            return Some(Self { noun: Noun::Tokens, open: Opened::List });
        };
        let noun = Noun::ALL.into_iter().find(|noun| noun.path() == *first)?;
        let open = match rest.first() {
            None | Some(&"") => Opened::List,
            Some(&"create") if noun != Noun::AuthMethods => Opened::New,
            Some(name) => Opened::One((*name).into()),
        };
        Some(Self { noun, open })
    }

    /// Returns the path relative to the datacenter.
    pub(crate) fn path(&self) -> String {
        let list = format!("acls/{}", self.noun.path());
        match &self.open {
            Opened::List => list,
            Opened::New => list + "/create",
            Opened::One(name) => format!("{list}/{}", url::segment(name)),
        }
    }
}
