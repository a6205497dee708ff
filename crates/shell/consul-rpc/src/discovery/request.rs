//! Strict accessors for the fields that select rows.

use consul_format::Value;
use model::{Scope, Str, tenancy::DEFAULT};

use crate::{call::Call, error::Error};

/// Rejects a partition or namespace other than `default`. Ignoring these fields would put the rows
/// of a Consul Enterprise agent into the wrong tenancy.
pub(super) fn require_default_tenancy(value: &Value<'_>) -> Result<(), Error> {
    require_default_name(text(value, "Partition")?)?;
    require_default_name(text(value, "Namespace")?)
}

pub(super) fn require_default_name(name: &str) -> Result<(), Error> {
    if name.is_empty() || name == DEFAULT {
        return Ok(());
    }
    Err("Consul's agents can use only the default partition and namespace; use a Proconsul agent"
        .into())
}

/// Returns a text field, or `""` if it is absent. Anything else is an error, because an empty name
/// would select a whole node or every key.
pub(super) fn text<'b>(value: &Value<'b>, name: &str) -> Result<&'b str, Error> {
    let field = value.field(name);
    if field.is_nil() {
        return Ok("");
    }
    let text = field.bytes().and_then(|bytes| std::str::from_utf8(bytes).ok());
    text.ok_or_else(|| format!("{name} is not valid UTF-8; use a UTF-8 name").into())
}

/// Returns one text field of the request.
pub(super) fn param<T: for<'t> From<&'t str>>(call: &Call, name: &str) -> Result<T, Error> {
    Ok(text(&call.body(), name)?.into())
}

/// Returns a text field that must not be empty. `description` names it in the error.
pub(super) fn required(value: &Value<'_>, name: &str, description: &str) -> Result<Str, Error> {
    match text(value, name)? {
        "" => Err(format!("Must provide {description}").into()),
        text => Ok(text.into()),
    }
}

/// Returns the catalog that a request reads: the local one, or the imports from `PeerName`.
pub(super) fn scope(body: &Value<'_>) -> Result<Scope, Error> {
    Ok(Scope::peer(DEFAULT, text(body, "PeerName")?))
}
