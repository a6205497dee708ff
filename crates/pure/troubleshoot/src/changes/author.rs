//! Names the token that made a change by its description, which people recognize.

use model::{
    Caller, Timestamp,
    acl::{Access, Permission, Resource, Token},
    change::Change,
};
use state::{Reader, query::is_allowed};

/// Maximum length of a description in a sentence, in characters.
const MAX_DESCRIPTION_CHARS: usize = 80;

/// Returns the token's description in quotes, if it has one. The result is one line, and has no
/// backticks, with which a description could pass for a command to run.
pub(crate) fn quoted_description(token: &Token) -> Option<String> {
    let mut rest = token.description.trim().chars().map(|it| if it == '`' { '\'' } else { it });
    let mut text: String = rest.by_ref().take(MAX_DESCRIPTION_CHARS).collect();
    text.extend(rest.next().map(|_| '…'));
    (!text.is_empty()).then(|| format!("{text:?}"))
}

/// Returns the quoted description of the token `accessor`, unless the token is deleted, has none,
/// or is in a tenancy whose ACLs the reader may not read.
pub fn token_name(reader: &Reader<'_>, accessor: &str) -> Option<String> {
    // A token that has expired since the change is still its author.
    let token = reader.store().acl_token_by_accessor(accessor, Timestamp(0))?;
    let required = Permission::unnamed(Resource::Acl, Access::Read, &token.tenancy());
    let may_read =
        is_allowed(reader, |acl| required.is_met(&Caller::ANONYMOUS, &|it| acl.allows(it)));
    quoted_description(&token).filter(|_| may_read)
}

/// Returns the line of evidence for `change`, from which the reader's ACLs have removed what they
/// hide.
pub(super) fn change_line(reader: &Reader<'_>, change: &Change) -> String {
    let Some(name) = token_name(reader, &change.accessor) else {
        return format!("Changed at {change}");
    };
    format!("Changed at {} by token {name}", Change { accessor: "".into(), ..change.clone() })
}
