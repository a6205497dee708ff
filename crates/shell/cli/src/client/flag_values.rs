//! The address, namespace and token that the flags and the environment select.

use std::net::SocketAddr;

use model::Secret;

use super::flags::ClientFlags;
use crate::environment::Environment;

impl ClientFlags {
    pub(crate) fn named_namespace(&self, environment: &Environment) -> Option<String> {
        super::flag_or_env(&self.namespace, environment, "CONSUL_NAMESPACE")
    }

    /// Returns `true` if a flag or a variable gives a token, even an empty one.
    pub(crate) fn gives_token(&self, environment: &Environment) -> bool {
        let variables = ["CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE"];
        self.token.is_some()
            || self.token_file.is_some()
            || variables.iter().any(|name| environment.variables.contains_key(*name))
    }

    pub(crate) fn socket_address(&self, environment: &Environment) -> Option<SocketAddr> {
        let flag = self.address.as_deref().filter(|address| !address.is_empty());
        let address = flag.or_else(|| environment.variable("CONSUL_HTTP_ADDR"));
        let address = address.unwrap_or("127.0.0.1:8500").trim_start_matches("http://");
        address.replace("localhost:", "127.0.0.1:").parse().ok()
    }

    pub(crate) fn with_token(&self, token: &Secret<String>) -> Self {
        Self { token: Some(token.expose().clone()), token_file: None, ..self.clone() }
    }
}
