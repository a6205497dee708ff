//! The agent token of a host, with which its administrator changes that host.

use std::net::SocketAddr;

use model::Secret;
use model::join::TokenPurpose;
use model::tenancy::DEFAULT;

use super::flags::ClientFlags;
use crate::environment::Environment;
use crate::host::record::Record;
use crate::host::{Host, SavedTokens};
use crate::report::Failure;

/// Returns `true` if `saved`, as `[NAMESPACE/]SERVICE`, matches all that the user has named.
pub(crate) fn is_selected(saved: &str, name: Option<&str>, namespace: Option<&str>) -> bool {
    let (saved_namespace, service) = saved.split_once('/').unwrap_or((DEFAULT, saved));
    let Some(name) = name else {
        return namespace.is_none_or(|it| it == "*" || it == saved_namespace);
    };
    let mut parts = name.rsplit('/');
    !name.starts_with("peer:")
        && parts.next() == Some(service)
        && parts.next().or(namespace).unwrap_or(DEFAULT) == saved_namespace
}

impl ClientFlags {
    /// Returns these flags with the agent token of `host`. Returns `None` unless `cluster init` or
    /// `join` set up the host, and the flags address its running agent.
    pub(crate) fn as_agent(
        &self,
        host: &Host,
        environment: &Environment,
    ) -> Result<Option<Self>, Failure> {
        let address = self.socket_address(environment);
        if !address.is_some_and(|it| it.ip().is_loopback() && host.agent_listens_on(it.port())) {
            return Ok(None);
        }
        let token = Record::load(host)?.and_then(|record| record.acl_token(&TokenPurpose::Agent));
        Ok(token.map(|token| self.with_token(&token)))
    }

    pub(crate) fn named_namespace(&self, environment: &Environment) -> Option<String> {
        super::flag_or_env(&self.namespace, environment, "CONSUL_NAMESPACE")
    }

    /// Returns these flags with the saved token of the service `name`, or else of any service in
    /// the namespace that the flags select. A partition in `name` is left to the agent to check.
    pub(crate) fn as_service(&self, environment: &Environment, name: Option<&str>) -> Option<Self> {
        let selected = self.named_namespace(environment);
        self.with_saved_service(environment, &|saved| is_selected(saved, name, selected.as_deref()))
    }

    pub(crate) fn with_saved_service(
        &self,
        environment: &Environment,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Option<Self> {
        let saved = SavedTokens::locate(environment).ok()?;
        let token = saved.any_service(self.socket_address(environment)?, environment, is_wanted)?;
        Some(self.with_token(&token))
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

#[test]
fn saved_token_of_a_namesake_in_another_namespace_is_not_selected() {
    for (name, namespace, expected) in [
        (Some("web"), None, [true, false]),
        (Some("web"), Some("billing"), [false, true]),
        (Some("finance/billing/web"), Some(DEFAULT), [false, true]),
        (Some("peer:east/billing/web"), None, [false, false]),
        (None, Some("billing"), [false, true]),
        (None, None, [true, true]),
    ] {
        let found = ["web", "billing/web"].map(|saved| is_selected(saved, name, namespace));
        assert_eq!(found, expected, "{name:?} in {namespace:?}");
    }
}
