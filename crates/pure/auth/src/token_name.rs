//! Rendering and validation of `TokenNameFormat`, the name template for tokens created by a login.

use super::{Attributes, interpolation::substitute};
use model::{
    Str,
    acl::{AuthMethod, InvalidObject, MAX_TOKEN_NAME_LEN},
};

/// Renders the name of the token that a login creates, truncated to [`MAX_TOKEN_NAME_LEN`]
/// characters. The name is empty if the auth method has no `TokenNameFormat`.
///
/// # Errors
/// Fails if the format has a syntax error or an unknown variable.
pub fn token_name(method: &AuthMethod, caller: &Attributes) -> Result<Str, InvalidObject> {
    let mut values = caller.values.clone();
    values.insert("auth_method_type".to_owned(), method.kind.to_string());
    values.insert("auth_method_name".to_owned(), method.name.to_string());
    let name = substitute(&method.token_name_format, &values, str::to_owned)
        .map_err(|reason| InvalidObject(format!("invalid TokenNameFormat: {reason}")))?;
    Ok(name.chars().take(MAX_TOKEN_NAME_LEN).collect::<String>().into())
}

/// Validates the `TokenNameFormat` of an auth method. `blank_attributes` holds the attributes that
/// the method can provide, with empty values.
///
/// # Errors
/// Fails if the format is too long or [`token_name`] would fail.
pub fn check_token_name_format(
    method: &AuthMethod,
    blank_attributes: &Attributes,
) -> Result<(), InvalidObject> {
    if method.token_name_format.chars().count() > MAX_TOKEN_NAME_LEN {
        let text = format!("TokenNameFormat is longer than {MAX_TOKEN_NAME_LEN} characters");
        return InvalidObject::err(text);
    }
    token_name(method, blank_attributes).map(drop)
}
