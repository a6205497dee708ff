//! ACL checks for the endpoints that the agent serves locally. All other requests are authorized by
//! the cluster client.

use model::{
    Caller, HealthCheck, Str, Tenancy,
    acl::{
        Access::{self, Read, Write},
        Required, Resource, Right,
    },
    agent::{CheckDefinition, RowId, ServiceDefinition, default_sidecar_checks},
    catalog::{CONSUL, ReservedCheckId},
};
use server::RpcError;

use crate::{Agent, local::has_server_id};

/// An agent-local action that requires a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act<'a> {
    /// Read the agent's configuration, metrics or log.
    Observe,
    /// Reload, join, leave or set agent tokens.
    Steer,
    /// Read host information or the cluster's servers.
    ObserveMachine,
    /// Force a member to leave.
    Expel,
    /// Change node maintenance or node-level checks.
    ChangeNode,
    /// Read a service, by namespace and name.
    SeeService(&'a str, &'a str),
    /// Change a service, its checks and its certificate, by its namespace and name.
    ChangeService(&'a str, &'a str),
    /// Fire an event of this name.
    Fire(&'a str),
    /// List the gossip keys.
    SeeKeys,
    /// Modify the gossip keys.
    ChangeKeys,
}

impl Agent {
    /// Checks that the caller may perform `act`.
    ///
    /// # Errors
    /// Returns [`RpcError::PermissionDenied`], naming the missing permission.
    pub fn permit(&self, caller: &Caller, act: Act<'_>) -> Result<(), RpcError> {
        let node = self.local().node();
        self.cluster().require(caller, &act.requires(&node.partition, &node.node))
    }

    /// Returns the ACL checks for changes to this node's services and health checks.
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
    pub fn permit_service(
        &self,
        caller: &Caller,
        definition: &ServiceDefinition,
    ) -> Result<(), RpcError> {
        self.permit_instance(caller, definition)?;
        let Some(mut sidecar) = definition.sidecar() else { return Ok(()) };
        if sidecar.checks.is_empty() {
            sidecar.checks = default_sidecar_checks(&sidecar.instance());
        }
        let has_token = !sidecar.token.expose().is_empty();
        let token = has_token.then(|| self.agent.own_tokens().caller(Some(sidecar.token.clone())));
        self.permit_instance(token.as_ref().unwrap_or(caller), &sidecar)
    }

    fn permit_instance(
        &self,
        caller: &Caller,
        definition: &ServiceDefinition,
    ) -> Result<(), RpcError> {
        let (local, row) = (self.agent.local(), definition.instance());
        let known = local.services_alike(&RowId::of_service(&row));
        let known = known.iter().map(|known| &known.service);
        let behind = &row.proxy.destination_service_name;
        for name in [&row.service].into_iter().chain(known).chain([behind]) {
            if !name.is_empty() {
                self.agent.permit(caller, Act::ChangeService(&row.namespace, name))?;
            }
        }
        // The `consul` instance exists only in the catalog, not in the local registry.
        if has_server_id(&row, &local.node().partition) {
            self.agent.permit(caller, Act::ChangeService(&row.namespace, CONSUL))?;
        }
        let checks = definition.planned_checks(&local.node().node, &row);
        let mut ids = checks.iter().map(|check| RowId::of_check(&check.row));
        ids.try_for_each(|id| self.permit_id(caller, &id, &row.id))
    }

    /// Authorizes a check registration. Requires write access to its service or node, and to any
    /// check it replaces.
    pub fn permit_new_check(
        &self,
        caller: &Caller,
        definition: &CheckDefinition,
    ) -> Result<(), RpcError> {
        self.permit_id(caller, &definition.row_id(), &definition.service_id)?;
        let service = definition.service_row_id();
        self.permit_instance_called(caller, &service.namespace, &service.id)
    }

    /// Authorizes the use of a check ID that is taken or reserved. `service_id` is the new check's
    /// service instance.
    fn permit_id(&self, caller: &Caller, id: &RowId, service_id: &str) -> Result<(), RpcError> {
        if ReservedCheckId::is_foreign(&id.id, service_id) {
            self.agent.permit(caller, Act::ChangeNode)?;
        }
        let known = self.agent.local().checks_alike(id);
        known.iter().try_for_each(|check| self.permit_check(caller, check))
    }

    /// Authorizes a change to a check. Requires write access to its service, or to the node if it
    /// has none.
    pub fn permit_check(&self, caller: &Caller, check: &HealthCheck) -> Result<(), RpcError> {
        self.agent.permit(
            caller,
            match &*check.service_id {
                "" => Act::ChangeNode,
                _ => Act::ChangeService(&check.namespace, &check.service_name),
            },
        )
    }

    /// Authorizes a change to a service instance, or to the node if `service_id` is empty.
    pub fn permit_instance_called(
        &self,
        caller: &Caller,
        namespace: &str,
        service_id: &str,
    ) -> Result<(), RpcError> {
        match self.agent.local().service(namespace, service_id) {
            Some(service) => {
                self.agent.permit(caller, Act::ChangeService(namespace, &service.service))
            }
            None if service_id.is_empty() => self.agent.permit(caller, Act::ChangeNode),
            // The caller reports the unknown service.
            None => Ok(()),
        }
    }
}

impl Act<'_> {
    fn requires(self, partition: &Str, node: &Str) -> Required {
        let place = Tenancy::of_partition(partition);
        let own = |resource, access| Right::to(resource, access, &place, node);
        let service = |access: Access, namespace: &str, name: &str| {
            let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.into() };
            Right::to(Resource::Service, access, &tenancy, &name.into())
        };
        match self {
            Self::Observe => own(Resource::Agent, Read),
            Self::Steer => own(Resource::Agent, Write),
            Self::ObserveMachine => Right::to_all(Resource::Operator, Read, &place),
            Self::Expel => Right::to_all(Resource::Operator, Write, &place),
            Self::ChangeNode => own(Resource::Node, Write),
            Self::SeeService(namespace, name) => service(Read, namespace, name),
            Self::ChangeService(namespace, name) => service(Write, namespace, name),
            // Consul's error does not name the permission here.
            Self::Fire(name) => {
                Right::to(Resource::Event, Write, &Tenancy::default(), &name.into()).quietly()
            }
            Self::SeeKeys => Right::to_all(Resource::Keyring, Read, &Tenancy::default()),
            Self::ChangeKeys => Right::to_all(Resource::Keyring, Write, &Tenancy::default()),
        }
    }
}
