//! The connection to Vault: its settings, and the variables that Consul inherits from Vault's Go
//! client. A setting takes precedence over the corresponding variable.

use std::{path::Path, sync::Arc};

use model::connect::VaultSettings;
use rustls::ClientConfig;
use syntax::strconv::parse_bool;

use crate::{environment::Environment, request::Route, tls::tls_config};

/// The `VAULT_*` variables that have an effect. Consul ignores the others too, because it does not
/// start from the default configuration of Vault's client.
const VARIABLES: [&str; 10] = [
    "VAULT_CACERT",
    "VAULT_CACERT_BYTES",
    "VAULT_CAPATH",
    "VAULT_CLIENT_CERT",
    "VAULT_CLIENT_KEY",
    "VAULT_HTTP_PROXY",
    "VAULT_NAMESPACE",
    "VAULT_PROXY_ADDR",
    "VAULT_SKIP_VERIFY",
    "VAULT_TLS_SERVER_NAME",
];

/// Returns the names of the `VAULT_*` variables that are set and have an effect.
pub fn variables_in_use(environment: &Environment) -> Vec<&'static str> {
    VARIABLES.into_iter().filter(|name| environment.variable(name).is_some()).collect()
}

pub(super) fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Returns the way to a Vault that is reached over TCP.
pub(super) fn tcp_route(environment: &Environment) -> Result<Route<'_>, String> {
    for name in ["VAULT_PROXY_ADDR", "VAULT_HTTP_PROXY"] {
        match environment.variable(name) {
            Some(url) if url.starts_with("http://") => return Ok(Route::Proxy(url)),
            Some(_) => return Err(format!("{name} is not supported unless it is an http:// URL")),
            None => {}
        }
    }
    Ok(Route::Variables(environment))
}

pub(super) fn load_tls(
    settings: &VaultSettings,
    environment: &Environment,
) -> Result<Arc<ClientConfig>, String> {
    let variable = |name: &str| environment.variable(name);
    let identity = non_empty(&settings.cert_file).zip(non_empty(&settings.key_file));
    let identity = match (identity, variable("VAULT_CLIENT_CERT"), variable("VAULT_CLIENT_KEY")) {
        (Some((chain, key)), _, _) | (None, Some(chain), Some(key)) => {
            Some((environment.read(chain)?, environment.read(key)?))
        }
        (None, None, None) => None,
        _ => return Err("set both VAULT_CLIENT_CERT and VAULT_CLIENT_KEY, or neither".to_owned()),
    };
    let skips = variable("VAULT_SKIP_VERIFY").map_or(Some(false), parse_bool);
    let skips = skips.ok_or("set VAULT_SKIP_VERIFY to true or false")?;
    tls_config(authorities(settings, environment)?, identity, settings.tls_skip_verify || skips)
}

/// Returns the CAs of the first source that is set, or `None` for the system's.
fn authorities(
    settings: &VaultSettings,
    environment: &Environment,
) -> Result<Option<String>, String> {
    let file = |path: &str| environment.read(path);
    let directory = |path: &str| read_directory(environment, &environment.directory.join(path));
    let found = non_empty(&settings.ca_file)
        .map(file)
        .or_else(|| non_empty(&settings.ca_path).map(directory))
        .or_else(|| environment.variable("VAULT_CACERT").map(file))
        .or_else(|| environment.variable("VAULT_CACERT_BYTES").map(|pem| Ok(pem.to_owned())))
        .or_else(|| environment.variable("VAULT_CAPATH").map(directory));
    found.transpose()
}

/// Joins the files of a directory and its subdirectories. Links to directories are not followed.
fn read_directory(environment: &Environment, directory: &Path) -> Result<String, String> {
    let entries = std::fs::read_dir(directory);
    let entries =
        entries.map_err(|error| format!("cannot read {}: {error}", directory.display()))?;
    let mut texts = Vec::new();
    for entry in entries.flatten() {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            texts.push(read_directory(environment, &path)?);
        } else if path.is_file() {
            texts.push(environment.read(path)?);
        }
    }
    Ok(texts.join("\n"))
}
