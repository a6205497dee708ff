//! The agent token of a host, with which its administrator changes that host.

use std::net::SocketAddr;

use model::Secret;
use model::join::TokenPurpose;

use super::flags::ClientFlags;
use crate::environment::Environment;
use crate::host::record::Record;
use crate::host::{Host, SavedTokens};
use crate::report::Failure;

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

    /// Returns these flags with a token of this host: its agent token, or else a service's token
    /// that the user has saved, which needs no root.
    pub(crate) fn as_host(&self, environment: &Environment) -> Option<Self> {
        let hosts = [false, true].map(|foreground| Host::detect(environment, foreground));
        let as_agent = |host: &Host| self.as_agent(host, environment).ok()?;
        hosts.iter().flatten().find_map(as_agent).or_else(|| {
            let saved = SavedTokens::locate(environment).ok()?;
            let token = saved.any_service(self.socket_address(environment)?, environment)?;
            Some(self.with_token(&token))
        })
    }

    /// Returns `true` if a flag or a variable gives a token, even an empty one.
    pub(crate) fn gives_token(&self, environment: &Environment) -> bool {
        let variables = ["CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE"];
        self.token.is_some()
            || self.token_file.is_some()
            || variables.iter().any(|name| environment.variables.contains_key(*name))
    }

    fn socket_address(&self, environment: &Environment) -> Option<SocketAddr> {
        let flag = self.address.as_deref().filter(|address| !address.is_empty());
        let address = flag.or_else(|| environment.variable("CONSUL_HTTP_ADDR"));
        let address = address.unwrap_or("127.0.0.1:8500").trim_start_matches("http://");
        address.replace("localhost:", "127.0.0.1:").parse().ok()
    }

    fn with_token(&self, token: &Secret<String>) -> Self {
        Self { token: Some(token.expose().clone()), token_file: None, ..self.clone() }
    }
}
