//! Enforces `http_config.block_endpoints` and `http_config.allow_write_http_from`.

use config::HttpAccess;
use http::{Method, StatusCode, request::Parts};
use percent_encoding::percent_decode_str;

use crate::{error::HttpError, request::client_address::ClientAddress};

const WRITE_DENIED_MESSAGE: &str = "Access is restricted";

pub(super) fn check(access: &HttpAccess, parts: &Parts) -> Result<(), HttpError> {
    // Handlers decode the path, so an escaped path must not evade a prefix.
    if access.blocks_endpoints()
        && access.blocks(&percent_decode_str(parts.uri.path()).collect::<Vec<u8>>())
    {
        return Err(HttpError::blocked());
    }
    let client = || parts.extensions.get::<ClientAddress>().map(|client| client.0.ip());
    if access.restricts_writes()
        && !matches!(parts.method, Method::GET | Method::HEAD | Method::OPTIONS)
        && !access.allows_write_from(client())
    {
        return Err(HttpError::new(StatusCode::FORBIDDEN, WRITE_DENIED_MESSAGE));
    }
    Ok(())
}
