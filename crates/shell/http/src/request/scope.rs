//! Resolves the part of the store that a request addresses. [`RequestTenancy`] defines the meaning
//! of an omitted partition or namespace.

use std::borrow::Cow;

use agent::Agent;
use model::{
    Caller, Scope, Str, Tenancy,
    acl::{Access, MissingPermission, Names, Permission, RequestTenancy, Resource, Subject},
    tenancy::{ALL_NAMESPACES, ALL_PARTITIONS, DEFAULT, default_name},
};
use server::{Identity, RpcError};

use crate::{
    error::HttpError,
    request::{
        assumed_tenancy::AssumedTenancy,
        subject,
        tenancy::{BodyTenancy, NameSource, RequestedTenancy, SourcedName},
    },
};

/// Specifies whether a request may use the namespace wildcard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NamespaceRange {
    Single,
    /// A single namespace, or `*` for all namespaces in the partition.
    Any,
}

/// Resolves the partition, namespace and peer of a request, and checks that the partition and
/// namespace exist.
#[derive(Clone, Copy)]
pub(crate) struct ScopeResolver<'a> {
    pub(crate) agent: &'a Agent,
    /// The tenancy named in the query string and the headers.
    pub(crate) requested: &'a RequestedTenancy,
    /// The value of `?peer=`; empty for local rows.
    pub(crate) peer: &'a str,
    /// True for `GET`. Only reads can address a peer's namespaces.
    pub(crate) is_read: bool,
    pub(crate) endpoint_path: &'static str,
    pub(crate) caller: &'a Caller,
    /// The caller's identity and the request's subject, if the token may supply omitted names.
    pub(crate) token: Option<(&'a Identity, Subject)>,
    /// Set if that identity is unresolved.
    pub(crate) assumed: Option<&'a AssumedTenancy>,
}

impl ScopeResolver<'_> {
    pub(crate) fn agent_partition(&self) -> Str {
        self.agent.config().node.partition.as_str().into()
    }

    /// Replaces the endpoint's subject. Most tokens supply no tenancy, and skip the closure.
    pub(crate) fn about(self, subject: impl FnOnce() -> Subject) -> Self {
        Self { token: self.token.map(|(identity, _)| (identity, subject())), ..self }
    }

    /// Returns the agent's tenancy for a list, if the token supplies another partition.
    pub(crate) fn replaced_tenancy(&self) -> Option<Tenancy> {
        self.token?;
        let completed = self.complete(self.requested);
        let fallback = Self { token: None, ..*self }.tenancy_for_list().ok()?;
        (completed.partition.as_ref()?.name != fallback.partition).then_some(fallback)
    }

    /// Takes into account the partition and namespace of one of a request's two services. Access to
    /// one service can authorize the request, and the other one must then keep its meaning.
    pub(crate) fn beside(self, parts: [(NameSource, &str); 2]) -> Self {
        let token = self.token.filter(|(identity, subject)| {
            let requested = self.requested.override_with(parts);
            let request = self.request_tenancy(&requested, *subject);
            let stated = request.fallback();
            parts.iter().all(|(_, name)| name.is_empty())
                || identity.tenancy_of(&request) != stated
                || !subject.is_accessible(&stated, &|it| identity.allows(it))
        });
        Self { token, ..self }
    }

    fn request_tenancy<'r>(
        &'r self,
        requested: &'r RequestedTenancy,
        subject: Subject,
    ) -> RequestTenancy<'r> {
        requested.about(subject, self.agent.startup_config().node.partition.as_str())
    }

    /// Like [`Self::complete`], but records what an unresolved token might have supplied.
    fn complete_or_assume<'r>(
        &self,
        requested: &'r RequestedTenancy,
    ) -> Result<Cow<'r, RequestedTenancy>, HttpError> {
        if let (Some(assumed), Some((_, subject))) = (self.assumed, self.token)
            && subject != Subject::Public
            && (requested.partition.is_none() || requested.namespace.is_none())
        {
            // A proxy keeps admitting calls after a 503, even if the down policy is `deny`.
            let is_for_proxy = self.endpoint_path.starts_with("/v1/agent/connect/");
            if self.agent.startup_config().acl.infers_tenancy && !is_for_proxy {
                return Err(AssumedTenancy::error());
            }
            assumed.record(requested, subject);
        }
        Ok(self.complete(requested))
    }

    /// Adds the names that the token supplies.
    fn complete<'r>(&self, requested: &'r RequestedTenancy) -> Cow<'r, RequestedTenancy> {
        let Some((identity, subject)) = self.token else { return Cow::Borrowed(requested) };
        let request = self.request_tenancy(requested, subject);
        let tenancy = identity.tenancy_of(&request);
        if tenancy == request.fallback() {
            return Cow::Borrowed(requested);
        }
        let or_token = |stated: &Option<SourcedName>, name: Str, field| {
            Some(SourcedName { name, source: stated.as_ref().map_or(field, |it| it.source) })
        };
        let Tenancy { partition, namespace } = tenancy;
        Cow::Owned(RequestedTenancy {
            partition: or_token(&requested.partition, partition, NameSource::Token("Partition")),
            namespace: or_token(&requested.namespace, namespace, NameSource::Token("Namespace")),
        })
    }

    /// Returns `true` if the request names a partition or namespace that this agent does not know.
    /// It may have been created a moment ago through another agent.
    pub(crate) fn may_be_unknown_here(&self) -> bool {
        // The subject may depend on the body, so check the token's own tenancy in any case.
        let token = self.token.and_then(|(identity, _)| identity.token());
        if token.is_some_and(|it| !self.agent.cluster().knows_tenancy(&it.tenancy())) {
            return true;
        }
        let requested = self.complete(self.requested);
        let RequestedTenancy { partition, namespace } = &*requested;
        if partition.is_none() && namespace.is_none() {
            return false;
        }
        let partition =
            partition.as_ref().map_or_else(|| self.agent_partition(), |one| one.name.clone());
        let is_local = |one: &&SourcedName| &*one.name != ALL_NAMESPACES && self.peer.is_empty();
        let namespace =
            namespace.as_ref().filter(is_local).map_or_else(default_name, |one| one.name.clone());
        &*partition != ALL_PARTITIONS
            && !self.agent.cluster().knows_tenancy(&Tenancy { partition, namespace })
    }

    /// Returns the requested partition.
    ///
    /// # Errors
    /// Fails if it does not exist.
    pub(crate) fn partition(&self) -> Result<Str, HttpError> {
        self.resolve_partition(self.complete_or_assume(self.requested)?.as_ref())
    }

    /// Like [`Self::partition`], but for list endpoints, where `*` selects all partitions.
    pub(crate) fn partition_for_list(&self) -> Result<Str, HttpError> {
        match &self.requested.partition {
            Some(sourced_name) if &*sourced_name.name == ALL_PARTITIONS => {
                Ok(sourced_name.name.clone())
            }
            _ => self.partition(),
        }
    }

    /// Returns the requested partition and namespace.
    ///
    /// # Errors
    /// Fails if either does not exist or is `*`.
    pub(crate) fn tenancy(&self) -> Result<Tenancy, HttpError> {
        self.resolve_tenancy(self.requested, NamespaceRange::Single)
    }

    /// Like [`Self::tenancy`], but for list endpoints, where the namespace may be `*`.
    pub(crate) fn tenancy_for_list(&self) -> Result<Tenancy, HttpError> {
        self.resolve_tenancy(self.requested, NamespaceRange::Any)
    }

    /// Like [`Self::tenancy`], but also takes the tenancy in the request body into account.
    ///
    /// # Errors
    ///
    /// Also fails if the body conflicts with the query string or headers.
    pub(crate) fn tenancy_with_body(
        &self,
        bodies: &[BodyTenancy<'_>],
    ) -> Result<Tenancy, HttpError> {
        self.resolve_tenancy(&self.merge_body_tenancy(bodies)?, NamespaceRange::Single)
    }

    /// Like [`Self::partition`], but also takes the partition in the request body into account.
    pub(crate) fn partition_with_body(&self, name: &str) -> Result<Str, HttpError> {
        let requested = self.requested.merge_body(BodyTenancy::new(name, ""))?;
        self.resolve_partition(self.complete_or_assume(&requested)?.as_ref())
    }

    /// Returns the catalog scope of the request: the data imported from the peer named in `?peer=`,
    /// or else the local data.
    pub(crate) fn catalog_scope(&self) -> Result<Scope, HttpError> {
        Ok(self.scope_for_partition(&self.partition()?))
    }

    /// Returns the request's catalog scope and namespace. The namespace must not be `*`.
    pub(crate) fn catalog_namespace(&self) -> Result<(Scope, Str), HttpError> {
        let Tenancy { partition, namespace } = self.tenancy()?;
        Ok((self.scope_for_partition(&partition), namespace))
    }

    /// Returns the request's catalog scope and namespace. The namespace may be `*`.
    pub(crate) fn catalog_namespace_for_list(&self) -> Result<(Scope, Str), HttpError> {
        let Tenancy { partition, namespace } = self.tenancy_for_list()?;
        Ok((self.scope_for_partition(&partition), namespace))
    }

    /// Like [`Self::tenancy_for_list`], but the namespace defaults to `*`.
    pub(crate) fn tenancy_or_all_namespaces(&self) -> Result<Tenancy, HttpError> {
        let tenancy = self.tenancy_for_list()?;
        Ok(match self.requested.namespace {
            Some(_) => tenancy,
            None => Tenancy { namespace: ALL_NAMESPACES.into(), ..tenancy },
        })
    }

    /// Resolves the tenancy of a qualified service name. Omitted parts default to those of the
    /// request. With `allow_wildcard`, the namespace may be `*`.
    pub(crate) fn tenancy_from_parts(
        &self,
        parts: [(NameSource, &str); 2],
        allow_wildcard: bool,
    ) -> Result<Tenancy, HttpError> {
        self.resolve_tenancy(
            &self.requested.override_with(parts),
            if allow_wildcard { NamespaceRange::Any } else { NamespaceRange::Single },
        )
    }

    /// Returns the namespace of an agent-local request, which may be `*`.
    ///
    /// # Errors
    /// Fails if the request names a partition other than the agent's.
    pub(crate) fn local_namespace(&self) -> Result<Str, HttpError> {
        self.resolve_local_namespace(self.requested, NamespaceRange::Any)
    }

    /// Like [`Self::single_local_namespace`], but also takes the namespace in the request body into
    /// account.
    pub(crate) fn local_namespace_with_body(
        &self,
        bodies: &[BodyTenancy<'_>],
    ) -> Result<Str, HttpError> {
        self.resolve_local_namespace(&self.merge_body_tenancy(bodies)?, NamespaceRange::Single)
    }

    /// Like [`Self::local_namespace`], but rejects `*`.
    pub(crate) fn single_local_namespace(&self) -> Result<Str, HttpError> {
        self.resolve_local_namespace(self.requested, NamespaceRange::Single)
    }

    fn resolve_local_namespace(
        &self,
        requested: &RequestedTenancy,
        range: NamespaceRange,
    ) -> Result<Str, HttpError> {
        let agent_partition = self.agent_partition();
        if let Some(sourced_name) =
            requested.partition.as_ref().filter(|sourced_name| sourced_name.name != agent_partition)
        {
            return Err(sourced_name.source.bad_request(&format!(
                "this agent is in partition {agent_partition:?}; send the request to an agent \
                 in partition {:?}",
                &*sourced_name.name,
            )));
        }
        // An agent has the services of only its own partition.
        let token = self.token.filter(|(identity, _)| {
            identity.token().is_none_or(|it| it.partition == agent_partition)
        });
        Ok(Self { token, ..*self }.resolve_tenancy(requested, range)?.namespace)
    }

    fn merge_body_tenancy(
        &self,
        bodies: &[BodyTenancy<'_>],
    ) -> Result<RequestedTenancy, HttpError> {
        bodies
            .iter()
            .filter(|body| !body.partition.1.is_empty() || !body.namespace.1.is_empty())
            .try_fold(self.requested.clone(), |requested, body| requested.merge_body(*body))
    }

    fn scope_for_partition(&self, partition: &str) -> Scope {
        match self.peer {
            "" => Scope::local(partition),
            peer => Scope::peer(partition, peer),
        }
    }

    fn resolve_partition(&self, requested: &RequestedTenancy) -> Result<Str, HttpError> {
        let sourced_name = requested.partition.as_ref();
        let name = sourced_name
            .map_or_else(|| self.agent_partition(), |sourced_name| sourced_name.name.clone());
        if self.agent.cluster().has_partition(&name) {
            return Ok(name);
        }
        if let Some(sourced_name) = sourced_name.filter(|_| &*name == ALL_PARTITIONS) {
            let problem = "the wildcard \"*\" is not allowed here; specify a single partition";
            return Err(sourced_name.source.bad_request(problem));
        }
        let name = model::sanitize_name(&name);
        let hint = sourced_name.map(|it| it.source.peer_hint(&name)).unwrap_or_default();
        let problem = format!(
            "partition \"{name}\" does not exist; {hint}create it with: consul partition create -name {name}"
        );
        Err(match sourced_name {
            Some(sourced_name) => sourced_name.source.bad_request(&problem),
            None => HttpError::bad_request(format!("this agent's {problem}")),
        })
    }

    fn resolve_tenancy(
        &self,
        requested: &RequestedTenancy,
        range: NamespaceRange,
    ) -> Result<Tenancy, HttpError> {
        let tenancy = self.existing_tenancy(self.complete_or_assume(requested)?.as_ref(), range)?;
        // In `default/default`, clients expect Consul's 404 for an unknown ID.
        let is_default = &*tenancy.partition == DEFAULT && &*tenancy.namespace == DEFAULT;
        if !is_default && subject::looks_up_id(self.endpoint_path) {
            self.require_service_access(&tenancy)?;
        }
        Ok(tenancy)
    }

    /// Rejects another team's token before a lookup, whose result would reveal which IDs exist.
    fn require_service_access(&self, tenancy: &Tenancy) -> Result<(), HttpError> {
        let identity = self.agent.cluster().identify(self.caller)?;
        if Subject::SERVICES.is_accessible(tenancy, &|it| identity.allows(it)) {
            return Ok(());
        }
        let missing = MissingPermission::Permission(Permission {
            resource: Resource::Service,
            access: if self.is_read { Access::Read } else { Access::Write },
            names: Names::Any,
            tenancy: tenancy.clone(),
        });
        let hint = if self.is_read { "" } else { " (a node and its checks need 'node:write')" };
        Err(RpcError::PermissionDenied(missing.message(identity.accessor()) + hint).into())
    }

    fn existing_tenancy(
        &self,
        requested: &RequestedTenancy,
        range: NamespaceRange,
    ) -> Result<Tenancy, HttpError> {
        let partition = self.resolve_partition(requested)?;
        let Some(SourcedName { name: namespace, source }) = requested.namespace.clone() else {
            return Ok(Tenancy { partition, namespace: default_name() });
        };
        let tenancy = Tenancy { partition, namespace };
        let Tenancy { partition, namespace } = &tenancy;
        if &**namespace == ALL_NAMESPACES {
            if range == NamespaceRange::Any {
                return Ok(tenancy);
            }
            return Err(source.bad_request(
                "the wildcard \"*\" is not allowed here; specify a single namespace",
            ));
        }
        // A peer's namespace need not exist locally. Writes always go to local data, even with
        // `?peer=`.
        let is_peer_read = self.is_read && !self.peer.is_empty();
        if is_peer_read || self.agent.cluster().has_namespace(&tenancy) {
            return Ok(tenancy);
        }
        let namespace = model::sanitize_name(namespace);
        let hint = source.peer_hint(&namespace);
        Err(source.bad_request(&format!(
            "namespace \"{namespace}\" does not exist in partition {partition:?}; {hint}create it with: consul namespace create -name {namespace} -partition {partition}"
        )))
    }
}
