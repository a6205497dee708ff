//! The agent token of a host, with which its administrator changes that host.

use std::net::SocketAddr;

use model::Secret;
use model::join::TokenPurpose;

use super::flags::ClientFlags;
use crate::environment::Environment;
use crate::host::Host;
use crate::host::record::Record;
use crate::report::Failure;

impl ClientFlags {
    /// Returns these flags with the agent token of `host`. Returns `None` unless `cluster init` or
    /// `join` set up the host, and the flags address its running agent.
    pub(crate) fn as_agent(
        &self,
        host: &Host,
        environment: &Environment,
    ) -> Result<Option<Self>, Failure> {
        let flag = self.address.as_deref().filter(|address| !address.is_empty());
        let address = flag.or_else(|| environment.variable("CONSUL_HTTP_ADDR"));
        let address = address.unwrap_or("127.0.0.1:8500").trim_start_matches("http://");
        let address = address.replace("localhost:", "127.0.0.1:").parse::<SocketAddr>();
        if !address.is_ok_and(|it| it.ip().is_loopback() && host.agent_listens_on(it.port())) {
            return Ok(None);
        }
        let token = Record::load(host)?.and_then(|record| record.acl_token(&TokenPurpose::Agent));
        let with_token = |token: Secret<String>| Self {
            token: Some(token.expose().clone()),
            token_file: None,
            ..self.clone()
        };
        Ok(token.map(with_token))
    }
}
