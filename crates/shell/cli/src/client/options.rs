//! Resolves connection options from flags and environment variables. Flags take precedence.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use model::{Tenancy, tenancy::default_name};
use syntax::{strconv::parse_bool, text};

use super::address::Address;
use super::error::ClientError;
use crate::client::flags::ClientFlags;
use crate::environment::Environment;
use crate::host::SavedTokens;
use crate::input::describe_io_error;

/// Resolved connection options for a client.
pub(crate) struct ClientOptions {
    pub(super) address: Address,
    /// ACL token, marked sensitive so that it is never printed.
    pub(super) token: Option<HeaderValue>,
    /// The `Authorization` header for `CONSUL_HTTP_AUTH`.
    pub(super) authorization: Option<HeaderValue>,
    pub(super) tls: TlsOptions,
    /// Query parameters added to every request: datacenter, namespace and partition.
    pub(super) default_params: Vec<(&'static str, String)>,
    /// `true` to allow stale reads from any server.
    pub(super) stale: bool,
    /// `false` if the target is a third-party server rather than an agent.
    pub(super) is_agent: bool,
    /// The forward proxy to tunnel through; never set for an agent.
    pub(super) proxy: Option<hyper_util::client::proxy::matcher::Intercept>,
}

/// TLS files and verification settings.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TlsOptions {
    pub(super) ca_file: Option<std::path::PathBuf>,
    pub(super) ca_path: Option<std::path::PathBuf>,
    pub(super) client_cert: Option<std::path::PathBuf>,
    pub(super) client_key: Option<std::path::PathBuf>,
    pub(super) server_name: Option<String>,
    /// Disables verification of the server's certificate. Set by `CONSUL_HTTP_SSL_VERIFY=false`.
    pub(super) skip_verify: bool,
}

/// Strips the port from `host:port` or `[host]:port`. A bare IPv6 address is unchanged.
fn strip_port(name: &str) -> &str {
    if let Some((host, _)) = name.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        return host;
    }
    match name.split_once(':') {
        Some((host, port)) if !port.contains(':') => host,
        _ => name,
    }
}

impl ClientOptions {
    /// Resolves the options, reading the token file if one is configured.
    pub(crate) fn resolve(
        flags: &ClientFlags,
        environment: &Environment,
    ) -> Result<Self, ClientError> {
        let flag_or_env = |flag: &Option<String>, name: &str| flag_or_env(flag, environment, name);
        let address = flag_or_env(&flags.address, "CONSUL_HTTP_ADDR");
        let tls = parse_bool_env(environment, "CONSUL_HTTP_SSL")?.unwrap_or(false);
        let verify = parse_bool_env(environment, "CONSUL_HTTP_SSL_VERIFY")?.unwrap_or(true);
        let path = |flag, name| flag_or_env(flag, name).map(|path| environment.resolve_path(&path));
        let default_params = [
            ("dc", flags.datacenter.clone().filter(|dc| !dc.is_empty())),
            ("ns", flag_or_env(&flags.namespace, "CONSUL_NAMESPACE")),
            ("partition", flag_or_env(&flags.partition, "CONSUL_PARTITION")),
        ];
        let address = Address::parse(address.as_deref().unwrap_or("127.0.0.1:8500"), tls)?;
        let token =
            token(flags, environment)?.or_else(|| saved_token(flags, environment, &address));
        Ok(Self {
            address,
            token: token.map(|token| sensitive_header(&token, "token")).transpose()?,
            authorization: environment
                .variable("CONSUL_HTTP_AUTH")
                .map(|auth| sensitive_header(&basic_auth(auth), "value of CONSUL_HTTP_AUTH"))
                .transpose()?,
            tls: TlsOptions {
                ca_file: path(&flags.ca_file, "CONSUL_CACERT"),
                ca_path: path(&flags.ca_path, "CONSUL_CAPATH"),
                client_cert: path(&flags.client_cert, "CONSUL_CLIENT_CERT"),
                client_key: path(&flags.client_key, "CONSUL_CLIENT_KEY"),
                server_name: flag_or_env(&flags.tls_server_name, "CONSUL_TLS_SERVER_NAME")
                    .map(|name| strip_port(&name).to_owned()),
                skip_verify: !verify,
            },
            default_params: default_params
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
            stale: flags.stale,
            is_agent: true,
            proxy: None,
        })
    }

    /// Returns options for a third-party server: no token is sent, and the system trust store is
    /// used.
    pub(crate) fn external(url: &str) -> Result<Self, ClientError> {
        Ok(Self {
            address: Address::parse(url, false)?,
            token: None,
            authorization: None,
            tls: TlsOptions::default(),
            default_params: Vec::new(),
            stale: false,
            is_agent: false,
            proxy: None,
        })
    }
}

/// Returns the partition and namespace from the flags, falling back to the environment.
pub(crate) fn tenancy(flags: &ClientFlags, environment: &Environment) -> Tenancy {
    let or_default = |name: Option<String>| name.map_or_else(default_name, Into::into);
    Tenancy {
        partition: or_default(flag_or_env(&flags.partition, environment, "CONSUL_PARTITION")),
        namespace: or_default(flag_or_env(&flags.namespace, environment, "CONSUL_NAMESPACE")),
    }
}

/// Returns the flag's value if it is non-empty, otherwise the environment variable `name`.
pub(crate) fn flag_or_env(
    flag: &Option<String>,
    environment: &Environment,
    name: &str,
) -> Option<String> {
    flag.clone()
        .filter(|value| !value.is_empty())
        .or_else(|| environment.variable(name).map(str::to_owned))
}

/// Resolves the token, in order of precedence: `-token-file`, `-token`, `CONSUL_HTTP_TOKEN_FILE`,
/// `CONSUL_HTTP_TOKEN`. Empty files are ignored with a warning.
pub(crate) fn token(
    flags: &ClientFlags,
    environment: &Environment,
) -> Result<Option<String>, ClientError> {
    let non_empty_value = |flag: &Option<String>| flag.clone().filter(|value| !value.is_empty());
    if let Some(path) = non_empty_value(&flags.token_file)
        && let Some(token) = read_token_file(environment, &path)?
    {
        return Ok(Some(token));
    }
    if let Some(token) = non_empty_value(&flags.token) {
        return Ok(Some(token));
    }
    if let Some(path) = environment.variable("CONSUL_HTTP_TOKEN_FILE")
        && let Some(token) = read_token_file(environment, path)?
    {
        return Ok(Some(token));
    }
    Ok(environment.variable("CONSUL_HTTP_TOKEN").map(str::to_owned))
}

/// Returns the management token that `cluster init` or `login` saved for the agent at `address`,
/// unless a flag or a variable gives a token.
///
/// Even an empty token counts as given, so that a script with an empty variable runs as the
/// anonymous token and does not gain the management token's permissions.
fn saved_token(
    flags: &ClientFlags,
    environment: &Environment,
    address: &Address,
) -> Option<String> {
    if flags.gives_token(environment) || flags.ignores_saved_token {
        return None;
    }
    let address = address.host.replace("localhost:", "127.0.0.1:").parse().ok()?;
    let token = SavedTokens::locate(environment).ok()?.token_for(address, environment)?;
    Some(token.expose().clone())
}

fn read_token_file(environment: &Environment, path: &str) -> Result<Option<String>, ClientError> {
    let file_error = |reason| ClientError::TokenFile { path: path.to_owned(), reason };
    let bytes = std::fs::read(environment.resolve_path(path))
        .map_err(|error| file_error(describe_io_error(&error)))?;
    let text = text::decode(bytes).map_err(|error| file_error(error.to_string()))?;
    let token = text.trim();
    if token.is_empty() {
        // Not an error, because schedulers pass an empty file where ACLs are disabled.
        environment.console.warn_once(&format!(
            "the token file {path:?} is empty, and is ignored; with ACLs, write a token to it"
        ));
        return Ok(None);
    }
    Ok(Some(token.to_owned()))
}

fn parse_bool_env(
    environment: &Environment,
    name: &'static str,
) -> Result<Option<bool>, ClientError> {
    let Some(value) = environment.variable(name) else { return Ok(None) };
    match parse_bool(value) {
        Some(parsed) => Ok(Some(parsed)),
        None => Err(ClientError::InvalidEnvVar { name, value: value.to_owned() }),
    }
}

fn basic_auth(auth: &str) -> String {
    let (user, password) = auth.split_once(':').unwrap_or((auth, ""));
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

fn sensitive_header(text: &str, what: &'static str) -> Result<HeaderValue, ClientError> {
    let mut value =
        HeaderValue::from_bytes(text.as_bytes()).map_err(|_| ClientError::BadHeader(what))?;
    value.set_sensitive(true);
    Ok(value)
}

#[cfg(test)]
mod tests;
