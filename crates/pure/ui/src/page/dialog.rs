//! Dialogs, which are encoded in the URL so that they can be linked and viewed without JavaScript.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url;

/// A dialog shown over a page.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Dialog {
    /// `?add=generate`: generates a peering token.
    Generate {
        /// Initial peer name.
        name: Str,
    },
    /// `?add=establish`: establishes a peering from a token.
    Establish {
        /// Initial peer name.
        name: Str,
    },
    /// `?delete=NAME`: confirms the deletion of an object.
    Delete(Str),
    /// `?clone=ID`: clones an ACL token.
    Clone(Str),
    /// `?end-session=ID`: confirms the destruction of a session.
    EndSession(Str),
    /// `?rollback=ID`: confirms the rollback of a row of the Changes page.
    Rollback(Str),
}

impl Dialog {
    pub(super) fn from_query(pairs: &[(String, String)]) -> Option<Self> {
        let value = |key: &str| pairs.iter().find(|(name, _)| name == key).map(|pair| &*pair.1);
        let name: Str = value("name").unwrap_or_default().into();
        let non_empty_value = |key: &str| value(key).filter(|name| !name.is_empty()).map(Str::from);
        match value("add") {
            Some("establish") => Some(Self::Establish { name }),
            Some(_) => Some(Self::Generate { name }),
            None => non_empty_value("delete")
                .map(Self::Delete)
                .or_else(|| non_empty_value("clone").map(Self::Clone))
                .or_else(|| non_empty_value("end-session").map(Self::EndSession))
                .or_else(|| non_empty_value("rollback").map(Self::Rollback)),
        }
    }

    /// Returns the query string that opens the dialog.
    pub(crate) fn query(&self) -> String {
        let add_query = |add: &str, name: &str| match name {
            "" => format!("?add={add}"),
            name => format!("?add={add}&name={}", url::encode_segment(name)),
        };
        match self {
            Self::Generate { name } => add_query("generate", name),
            Self::Establish { name } => add_query("establish", name),
            Self::Delete(name) => format!("?delete={}", url::encode_segment(name)),
            Self::EndSession(id) => format!("?end-session={}", url::encode_segment(id)),
            Self::Rollback(id) => format!("?rollback={}", url::encode_segment(id)),
            Self::Clone(name) => format!("?clone={}", url::encode_segment(name)),
        }
    }
}
