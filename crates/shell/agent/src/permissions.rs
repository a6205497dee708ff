//! What a caller needs for what the agent answers and does itself. All else is decided at the door
//! to the cluster.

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

/// Something that a caller wants of the agent itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act<'a> {
    /// Look at it: its settings, its metrics, its log.
    Observe,
    /// Steer it: reload, join, leave, give it tokens.
    Steer,
    /// Look at the machine, or at the cluster's servers.
    ObserveMachine,
    /// Expel a member.
    Expel,
    /// Change the node: its maintenance, its own checks.
    ChangeNode,
    /// Look at a service, by its namespace and name.
    SeeService(&'a str, &'a str),
    /// Change a service, its checks and its certificate, by its namespace and name.
    ChangeService(&'a str, &'a str),
    /// Fire an event of this name.
    Fire(&'a str),
    /// See the keys of gossip.
    SeeKeys,
    /// Change the keys of gossip.
    ChangeKeys,
}

impl Agent {
    /// Refuses a caller that lacks the right for something.
    ///
    /// # Errors
    /// [`RpcError::PermissionDenied`], which names the right.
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
    /// Refuses a caller that may not register a service: that takes the right to its name,
    /// to the name that its id has now, as a proxy to the service behind it, and to the checks
    /// whose ids its own have. A sidecar that brings its own token is registered with the rights of
    /// that.
    ///
    /// # Errors
    /// As [`Agent::permit`].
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
        // The server's instance is in the catalog only, so it is not among the known ones.
        if has_server_id(&row, &local.node().partition) {
            self.agent.permit(caller, Act::ChangeService(&row.namespace, CONSUL))?;
        }
        let checks = definition.planned_checks(&local.node().node, &row);
        let mut ids = checks.iter().map(|check| RowId::of_check(&check.row));
        ids.try_for_each(|id| self.permit_id(caller, &id, &row.id))
    }

    /// Refuses a caller that may not register a check: that takes the right to its service or
    /// the node, and to the check that has its id now.
    ///
    /// # Errors
    /// As [`Agent::permit`].
    pub fn permit_new_check(
        &self,
        caller: &Caller,
        definition: &CheckDefinition,
    ) -> Result<(), RpcError> {
        self.permit_id(caller, &definition.row_id(), &definition.service_id)?;
        let service = definition.service_row_id();
        self.permit_instance_called(caller, &service.namespace, &service.id)
    }

    /// Refuses a caller that may not take this id away from the check that has it, or for which it
    /// is reserved. `service_id` is the instance of the new check.
    fn permit_id(&self, caller: &Caller, id: &RowId, service_id: &str) -> Result<(), RpcError> {
        if ReservedCheckId::is_foreign(&id.id, service_id) {
            self.agent.permit(caller, Act::ChangeNode)?;
        }
        let known = self.agent.local().checks_alike(id);
        known.iter().try_for_each(|check| self.permit_check(caller, check))
    }

    /// Refuses a caller that may not change a check: that takes the right to its service,
    /// or if it has none to the node.
    ///
    /// # Errors
    /// As [`Agent::permit`].
    pub fn permit_check(&self, caller: &Caller, check: &HealthCheck) -> Result<(), RpcError> {
        self.agent.permit(
            caller,
            match &*check.service_id {
                "" => Act::ChangeNode,
                _ => Act::ChangeService(&check.namespace, &check.service_name),
            },
        )
    }

    /// Refuses a caller that may not change an instance, or with an empty id the node.
    ///
    /// # Errors
    /// As [`Agent::permit`].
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
            // There is no such service, which is what the caller will be told.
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
            // Officially, the refusal does not name the right.
            Self::Fire(name) => {
                Right::to(Resource::Event, Write, &Tenancy::default(), &name.into()).quietly()
            }
            Self::SeeKeys => Right::to_all(Resource::Keyring, Read, &Tenancy::default()),
            Self::ChangeKeys => Right::to_all(Resource::Keyring, Write, &Tenancy::default()),
        }
    }
}
