//! Selects a token of this host for a command that addresses the host's own agent.

use model::Secret;
use model::catalog::SIDECAR_SUFFIX;
use model::join::GATEWAY_SERVICE;

use super::cluster::inspection::addresses_agent_port;
use crate::client::as_agent::is_selected;
use crate::client::flags::ClientFlags;
use crate::environment::Environment;
use crate::host::{Host, InstalledSidecar, is_agent_at};

impl ClientFlags {
    /// Returns these flags with a token of this host: its agent token, or else a service's token
    /// that the user has saved, which needs no root.
    pub(crate) fn as_host(&self, environment: &Environment) -> Option<Self> {
        self.as_node(environment).or_else(|| self.with_saved_service(environment, &|_| true))
    }

    /// Returns these flags with this host's agent token.
    pub(crate) fn as_node(&self, environment: &Environment) -> Option<Self> {
        if !addresses_agent_port(self, environment) {
            return None;
        }
        Host::layouts(environment).iter().find_map(|host| self.as_agent(host, environment).ok()?)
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
