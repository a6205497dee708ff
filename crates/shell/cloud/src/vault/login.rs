//! The body of a login request. Files are read for each login, because their contents rotate.

use std::path::Path;

use model::connect::VaultSettings;
use serde_json::{Value, json};

use crate::{aws::vault_login, environment::Environment};

/// Parameters whose presence shows that `Params` is already a complete login request.
const LITERAL_PARAMS: [&str; 5] =
    ["jwt", "role_id", "identity", "pkcs7", "iam_http_request_method"];

pub(super) async fn body(
    settings: &VaultSettings,
    environment: &Environment,
) -> Result<Value, String> {
    let file = |name| {
        let path = settings.param(name);
        path.map(|path| read_credential(environment, Path::new(path))).transpose()
    };
    let given = |name| settings.param(name).map(str::to_owned);
    match &*settings.login_type {
        "approle" => {
            let role = file("role_id_file_path")?.or_else(|| given("role_id"));
            let secret = file("secret_id_file_path")?.or_else(|| given("secret_id"));
            Ok(json!({"role_id": role, "secret_id": secret.unwrap_or_default()}))
        }
        _ if LITERAL_PARAMS.iter().any(|name| settings.param(name).is_some()) => {
            Ok(json!(settings.login_params.expose()))
        }
        "aws" => {
            // Only validate the file here. The credential chain reads it again itself.
            file("web_identity_token_file")?;
            vault_login::login_body(settings, environment).await
        }
        kind @ ("jwt" | "kubernetes") => {
            let jwt = match file(if kind == "jwt" { "path" } else { "token_path" })? {
                Some(jwt) => jwt,
                None => read_credential(environment, &environment.service_account.join("token"))?,
            };
            Ok(json!({"role": settings.param("role"), "jwt": jwt}))
        }
        _ => Ok(json!(settings.login_params.expose())),
    }
}

/// Reads a credential file, and rejects it unless it holds a single word.
///
/// An API client can set both the path and Vault's address, and could otherwise have the server
/// send it the server's keys or configuration.
fn read_credential(environment: &Environment, path: &Path) -> Result<String, String> {
    let text = environment.read(path)?;
    let text = text.trim();
    if text.chars().all(|c| c.is_ascii_graphic() && c != '"') {
        Ok(text.to_owned())
    } else {
        Err(format!("{} must hold only the credential, without spaces or quotes", path.display()))
    }
}
