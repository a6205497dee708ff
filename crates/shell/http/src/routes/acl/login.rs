//! Login and logout: `POST /v1/acl/login`, `/v1/acl/logout` and `/v1/acl/oidc/…`.

use std::collections::BTreeMap;

use http::StatusCode;
use model::{Caller, Secret, Str, Tenancy, acl::fingerprint};
use serde::Serialize;
use server::{BeginOidc, LogIn, LoginCredential};
use state::{AclCommand, Command};
use syntax::decoder::Fields;

use super::{require_acls_enabled, tokens::caller_secret};
use crate::{
    call::Call, error::HttpError, request::tenancy::BodyTenancy, response::reply::Reply,
    shape::acl::TokenResponse,
};

/// `POST /v1/acl/login`: exchanges a bearer token for an ACL token.
pub(crate) async fn log_in(call: Call) -> Result<Reply, HttpError> {
    let read = |fields: &mut Fields<'_, '_>| LoginCredential::Bearer {
        text: Secret::new(fields.text("BearerToken").to_string()),
        meta: fields.string_map("Meta"),
    };
    let (tenancy, method, credential) = decode_login_body(&call, read)?;
    issue_token(&call, LogIn { tenancy, method, credential }).await
}

/// `POST /v1/acl/oidc/callback`: exchanges an OIDC authorization code for an ACL token.
pub(crate) async fn oidc_callback(call: Call) -> Result<Reply, HttpError> {
    let read = |fields: &mut Fields<'_, '_>| LoginCredential::Code {
        code: Secret::new(fields.text("Code").to_string()),
        state: fields.text("State").to_string(),
        nonce: Secret::new(fields.text("ClientNonce").to_string()),
    };
    let (tenancy, method, credential) = decode_login_body(&call, read)?;
    issue_token(&call, LogIn { tenancy, method, credential }).await
}

/// `POST /v1/acl/oidc/auth-url`: returns the provider URL at which the user logs in.
pub(crate) async fn oidc_auth_url(call: Call) -> Result<Reply, HttpError> {
    #[derive(Serialize)]
    #[serde(rename_all = "PascalCase")]
    struct AuthUrlResponse {
        #[serde(rename = "AuthURL")]
        url: String,
    }

    let read = |fields: &mut Fields<'_, '_>| {
        let nonce = Secret::new(fields.text("ClientNonce").to_string());
        let meta: BTreeMap<Str, Str> = fields.string_map("Meta");
        (fields.text("RedirectURI"), nonce, meta)
    };
    let (tenancy, method, (redirect, nonce, meta)) = decode_login_body(&call, read)?;
    let request = BeginOidc { tenancy, method, redirect, nonce, meta };
    let url = call.cluster().operate(&Caller::ANONYMOUS, request).await?;
    call.json(&AuthUrlResponse { url })
}

/// Decodes a login request body. Returns the tenancy, the auth method name, and the result of
/// `rest`, a callback that decodes the remaining fields.
fn decode_login_body<T>(
    call: &Call,
    rest: impl FnOnce(&mut Fields<'_, '_>) -> T,
) -> Result<(Tenancy, Str, T), HttpError> {
    require_acls_enabled(call)?;
    let read = |fields: &mut Fields<'_, '_>| {
        let (partition, namespace) = (fields.text("Partition"), fields.text("Namespace"));
        (partition, namespace, fields.text("AuthMethod"), rest(fields))
    };
    let (partition, namespace, method, rest) =
        call.decode_body("Failed to decode request body: ", read)?;
    let tenancy = call.scope().tenancy_with_body(&[BodyTenancy::new(&partition, &namespace)])?;
    Ok((tenancy, method, rest))
}

async fn issue_token(call: &Call, request: LogIn) -> Result<Reply, HttpError> {
    // Log in as the anonymous caller, because a token sent with the request is irrelevant to a
    // login.
    let token = call.cluster().operate(&Caller::ANONYMOUS, request).await?;
    call.json(&TokenResponse::from(&*token))
}

/// `POST /v1/acl/logout`: deletes the request's token. The token must have been created by a login.
pub(crate) async fn log_out(call: Call) -> Result<Reply, HttpError> {
    require_acls_enabled(&call)?;
    let Some(secret) = caller_secret(&call.caller) else {
        return Err(HttpError::new(StatusCode::UNAUTHORIZED, "Supplied token does not exist"));
    };
    call.apply_command(Command::Acl(AclCommand::Logout {
        secret_fingerprint: fingerprint(secret),
    }))
    .await?;
    call.json(&true)
}
