//! Selects a token of this host for a command that addresses the host's own agent.
//!
//! Every method checks the port as well as its owner, because the agent's user may also run a
//! tunnel or a sidecar that leads to another host.

use model::Secret;
use model::catalog::SIDECAR_SUFFIX;
use model::join::{GATEWAY_SERVICE, TokenPurpose};
use model::tenancy::DEFAULT;

use super::cluster::inspection::addresses_agent_port;
use crate::client::flags::ClientFlags;
use crate::environment::Environment;
use crate::host::record::Record;
use crate::host::{
    Host, InstalledSidecar, SavedTokens, agent_users, is_agent_at, is_set_up_agent_at,
};
use crate::report::Failure;

/// Returns `true` if `saved`, as `[NAMESPACE/]SERVICE`, matches all that the user has named.
fn is_selected(saved: &str, name: Option<&str>, namespace: Option<&str>) -> bool {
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
    /// Returns these flags with a token of this host: its agent token, or else a service's token
    /// that the user has saved, which needs no root.
    pub(crate) fn as_host(&self, environment: &Environment) -> Option<Self> {
        self.as_node(environment).or_else(|| self.with_saved_service(environment, &|_| true))
    }

    /// Returns these flags with this host's agent token.
    pub(crate) fn as_node(&self, environment: &Environment) -> Option<Self> {
        Host::layouts(environment).iter().find_map(|host| self.as_agent(host, environment).ok()?)
    }

    /// Returns these flags with the agent token of `host`. Returns `None` unless `cluster init` or
    /// `join` set up the host, and the flags address its running agent.
    pub(crate) fn as_agent(
        &self,
        host: &Host,
        environment: &Environment,
    ) -> Result<Option<Self>, Failure> {
        let is_agent = self.socket_address(environment).is_some_and(|it| is_agent_at(host, it));
        if !is_agent || !addresses_agent_port(self, environment) {
            return Ok(None);
        }
        let token = Record::load(host)?.and_then(|record| record.acl_token(&TokenPurpose::Agent));
        Ok(token.map(|token| self.with_token(&token)))
    }

    /// Returns `true` if the commands that manage a sidecar may send its saved tokens. Without a
    /// set-up, a host has no agent of its own, and those commands have created the tokens.
    pub(crate) fn may_send_service_tokens(&self, environment: &Environment) -> bool {
        agent_users(environment).is_empty()
            || self
                .socket_address(environment)
                .is_some_and(|it| is_set_up_agent_at(environment, it))
                && addresses_agent_port(self, environment)
    }

    /// Returns these flags with the saved token of the service `name`, or else of any service in
    /// the namespace that the flags select. A partition in `name` is left to the agent to check.
    pub(crate) fn as_service(&self, environment: &Environment, name: Option<&str>) -> Option<Self> {
        let selected = self.named_namespace(environment);
        self.with_saved_service(environment, &|saved| is_selected(saved, name, selected.as_deref()))
    }

    fn with_saved_service(
        &self,
        environment: &Environment,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Option<Self> {
        let saved = SavedTokens::locate(environment).ok()?;
        let token = saved.any_service(self.socket_address(environment)?, environment, is_wanted)?;
        addresses_agent_port(self, environment).then(|| self.with_token(&token))
    }

    /// Returns these flags with this host's token for the service, sidecar or gateway `id`. The
    /// token of an installed proxy comes first, because a rotation keeps it current.
    pub(crate) fn as_instance(&self, environment: &Environment, id: &str) -> Option<Self> {
        if !addresses_agent_port(self, environment) {
            return None;
        }
        let name = Some(id.strip_suffix(SIDECAR_SUFFIX).unwrap_or(id));
        let selected = self.named_namespace(environment);
        let address = self.socket_address(environment)?;
        let installed = Host::layouts(environment).iter().find_map(|host| {
            if id == GATEWAY_SERVICE && is_agent_at(host, address) {
                let token = host.data.subdirectory("gateway").read("token").ok()??;
                return Some(self.with_token(&Secret::new(token.trim().to_owned())));
            }
            let mut services = InstalledSidecar::services(host).into_iter();
            let service = services.find(|it| is_selected(it, name, selected.as_deref()))?;
            let token = InstalledSidecar::new(host, &service).token().ok()??;
            is_agent_at(host, address).then(|| self.with_token(&token))
        });
        installed.or_else(|| self.as_service(environment, name))
    }

    /// Gives a proxy its saved token, unless the user has given one. `ids` are the values of
    /// `-proxy-id` and `-sidecar-for`.
    pub(crate) fn default_to_sidecar_token(&mut self, environment: &Environment, ids: [&str; 2]) {
        if !self.gives_token(environment)
            && let Some(id) = ids.into_iter().find(|id| !id.is_empty())
            && let Some(flags) = self.as_instance(environment, id)
        {
            *self = flags;
        }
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
