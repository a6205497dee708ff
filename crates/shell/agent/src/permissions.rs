//! ACL checks for the endpoints that the agent serves locally. All other requests are authorized by
//! the cluster client.

use local_state::has_server_id;
use model::{
    Caller, HealthCheck, NodeName, Str, Tenancy,
    acl::{
        Access::{self, Read, Write},
        Permission, Required, Resource,
    },
    agent::{CheckDefinition, ScopedId, ServiceDefinition, default_sidecar_checks},
    catalog::{CONSUL_SERVICE_NAME, ReservedCheckId},
};
use server::RpcError;

use crate::Agent;

/// An agent-local action that requires a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentAction<'a> {
    /// Reading the agent's configuration, metrics or log.
    ReadAgent,
    /// Reloading, joining, leaving, or setting agent tokens.
    WriteAgent,
    /// Reading host information or listing the cluster's servers.
    ReadOperator,
    /// Forcing a member to leave.
    ForceLeave,
    /// Changing node maintenance mode or node-level checks.
    WriteNode,
    /// Reading a service. The fields are the service's namespace and name.
    ReadService(&'a str, &'a str),
    /// Modifying a service, its checks or its certificate. The fields are the service's namespace
    /// and name.
    WriteService(&'a str, &'a str),
    /// Firing a user event with the given name.
    FireEvent(&'a str),
    /// Listing the gossip keys.
    ReadKeyring,
    /// Modifying the gossip keys.
    WriteKeyring,
}

impl Agent {
    /// Checks that the caller may perform `action`.
    ///
    /// # Errors
    /// Returns [`RpcError::PermissionDenied`], naming the missing permission.
    pub fn authorize(&self, caller: &Caller, action: AgentAction<'_>) -> Result<(), RpcError> {
        let node = self.local().node();
        self.cluster().require(caller, &action.required_permission(&node.partition, &node.node))
    }

    /// Returns `true` if `cluster init` or `join` set up this agent, and the caller sent its agent
    /// token. Only the administrator of the host can read that token there.
    pub fn is_host_administrator(&self, caller: &Caller) -> bool {
        let matches = |own: Caller| {
            caller.token().zip(own.token()).is_some_and(|(sent, own)| sent.constant_time_eq(own))
        };
        // A request without a token has the default token, which may also be the agent token.
        self.config().agent_ca.is_some()
            && matches(self.agent_tokens().agent_caller())
            && !matches(self.agent_tokens().caller(None))
    }

    /// Returns `false` for a token of another host, which could otherwise scan this agent's network
    /// through a diagnosis of the addresses that it has registered.
    pub(crate) fn dials_for(&self, caller: &Caller) -> bool {
        let own = self.local().node();
        let identity = self.cluster().identify(caller);
        identity.is_ok_and(|it| it.confine(&own.partition, &own.node).is_ok())
    }

    /// Returns the authorizer for changes to this node's services and health checks.
    pub const fn registration_acl(&self) -> RegistrationAcl<'_> {
        RegistrationAcl { agent: self }
    }
}

/// Authorizes changes to local services and checks. The required permissions depend on the
/// registry, because a registration replaces any entry with the same ID.
#[derive(Clone, Copy, Debug)]
pub struct RegistrationAcl<'a> {
    agent: &'a Agent,
}

impl RegistrationAcl<'_> {
    /// Authorizes a service registration. Requires write access to its name, to any service it
    /// replaces, to a proxy's destination, and to any checks it replaces. A sidecar with its own
    /// token is authorized with that token.
    pub async fn authorize_service(
        &self,
        caller: &Caller,
        definition: &ServiceDefinition,
    ) -> Result<(), RpcError> {
        self.authorize_instance(caller, definition)?;
        let Some(mut sidecar) = definition.sidecar() else { return Ok(()) };
        if sidecar.checks.is_empty() {
            let node = self.agent.local().node();
            sidecar.checks = default_sidecar_checks(&sidecar.instance(), &node.address);
        }
        let has_token = !sidecar.token.expose().is_empty();
        let token =
            has_token.then(|| self.agent.agent_tokens().caller(Some(sidecar.token.clone())));
        if let Some(token) = &token {
            self.agent.cluster().prepare(token).await;
        }
        self.authorize_instance(token.as_ref().unwrap_or(caller), &sidecar)
    }

    fn authorize_instance(
        &self,
        caller: &Caller,
        definition: &ServiceDefinition,
    ) -> Result<(), RpcError> {
        let local = self.agent.local();
        let row = definition.instance();
        let existing = local.services_ignoring_case(&ScopedId::from_service(&row));
        let existing = existing.iter().map(|existing| &existing.service);
        let destination = &row.proxy.destination_service_name;
        for name in [&row.service].into_iter().chain(existing).chain([destination]) {
            if !name.is_empty() {
                self.authorize_name(caller, &row.namespace, name)?;
            }
        }
        // Check for replacement of the `consul` instance separately, because it exists only in the
        // catalog and not in the local registry.
        if has_server_id(&row, &local.node().partition) {
            self.authorize_name(caller, &row.namespace, CONSUL_SERVICE_NAME)?;
        }
        let checks = definition.planned_checks(&local.node().node, &row);
        let mut ids = checks.iter().map(|check| ScopedId::from_check(&check.row));
        ids.try_for_each(|id| self.authorize_check_id(caller, &id, &row.id))
    }

    /// Authorizes a check registration. Requires write access to its service or node, and to any
    /// check it replaces.
    pub fn authorize_new_check(
        &self,
        caller: &Caller,
        definition: &CheckDefinition,
    ) -> Result<(), RpcError> {
        self.authorize_check_id(caller, &definition.row_id(), &definition.service_id)?;
        let service = definition.service_row_id();
        self.authorize_service_id(caller, &service.namespace, &service.id)
    }

    /// Authorizes the use of a check ID. A reserved ID may require `node:write`, and an ID in use
    /// requires permission to change the existing check. `service_id` is the service instance of
    /// the new check.
    fn authorize_check_id(
        &self,
        caller: &Caller,
        id: &ScopedId,
        service_id: &str,
    ) -> Result<(), RpcError> {
        if ReservedCheckId::requires_node_write(&id.id, service_id) {
            self.agent.authorize(caller, AgentAction::WriteNode)?;
        }
        let existing = self.agent.local().checks_ignoring_case(id);
        existing.iter().try_for_each(|check| self.authorize_check(caller, check))
    }

    /// Authorizes a change to a check. Requires write access to its service, or to the node if it
    /// has none.
    pub fn authorize_check(&self, caller: &Caller, check: &HealthCheck) -> Result<(), RpcError> {
        match &*check.service_id {
            "" => self.agent.authorize(caller, AgentAction::WriteNode),
            _ => self.authorize_name(caller, &check.namespace, &check.service_name),
        }
    }

    /// Authorizes a change to a service instance, or to the node if `service_id` is empty.
    pub fn authorize_service_id(
        &self,
        caller: &Caller,
        namespace: &str,
        service_id: &str,
    ) -> Result<(), RpcError> {
        match self.agent.local().service(namespace, service_id) {
            Some(service) => self.authorize_name(caller, namespace, &service.service),
            None if service_id.is_empty() => self.agent.authorize(caller, AgentAction::WriteNode),
            // An unknown service needs no permission; the calling handler reports it as not found.
            None => Ok(()),
        }
    }

    /// Authorizes a change to this node's instances of a service.
    fn authorize_name(&self, caller: &Caller, namespace: &str, name: &str) -> Result<(), RpcError> {
        self.agent.authorize(caller, AgentAction::WriteService(namespace, name))?;
        // The leader cannot confine the caller, because the agent may sync with another token.
        let node = self.agent.local().node();
        self.agent.cluster().identify(caller)?.confine(&node.partition, &node.node)
    }
}

impl AgentAction<'_> {
    fn required_permission(self, partition: &Str, node: &NodeName) -> Required {
        let partition_tenancy = Tenancy::of_partition(partition);
        let on_node = |resource, access| {
            Permission::named(resource, access, &partition_tenancy, node.as_shared())
        };
        let service = |access: Access, namespace: &str, name: &str| {
            let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.into() };
            Permission::named(Resource::Service, access, &tenancy, &name.into())
        };
        match self {
            Self::ReadAgent => on_node(Resource::Agent, Read),
            Self::WriteAgent => on_node(Resource::Agent, Write),
            Self::ReadOperator => Permission::unnamed(Resource::Operator, Read, &partition_tenancy),
            Self::ForceLeave => Permission::unnamed(Resource::Operator, Write, &partition_tenancy),
            Self::WriteNode => on_node(Resource::Node, Write),
            Self::ReadService(namespace, name) => service(Read, namespace, name),
            Self::WriteService(namespace, name) => service(Write, namespace, name),
            // Consul's error for a denied event does not name the missing permission, so conceal
            // it.
            Self::FireEvent(name) => {
                Permission::named(Resource::Event, Write, &Tenancy::default(), &name.into())
                    .concealed()
            }
            Self::ReadKeyring => Permission::unnamed(Resource::Keyring, Read, &Tenancy::default()),
            Self::WriteKeyring => {
                Permission::unnamed(Resource::Keyring, Write, &Tenancy::default())
            }
        }
    }
}
