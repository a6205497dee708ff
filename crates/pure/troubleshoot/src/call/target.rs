//! The local or imported service that a call goes to, and the names that it is mistaken for.

use std::fmt;

use mesh::plan::{EndpointsQuery, Plan};
use model::{
    FullName, PeerName, Scope, ServiceName, Str, Tenancy,
    catalog::SIDECAR_SUFFIX,
    intention::Service,
    mesh::{discovery_chain::ChainTarget, traffic::FlowEnd},
};
use syntax::spelling::closest;

use crate::{
    commands,
    destination::service_name,
    report::{Code, Finding},
};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// Empty for the local cluster.
    pub peer: PeerName,
    /// For an imported service, the partition is the local one that holds the peering.
    pub service: Service,
}

impl Target {
    pub fn new(peer: &str, tenancy: Tenancy, name: &ServiceName) -> Self {
        let service = Service { name: name.clone(), tenancy };
        Self { peer: PeerName::of(peer).folded(), service }
    }

    pub fn local(service: &Service) -> Self {
        Self { peer: PeerName::local(), service: service.clone() }
    }

    pub(super) fn of_plan(plan: &Plan) -> Self {
        Self::new("", plan.tenancy.clone(), &plan.service)
    }

    pub fn of_chain(target: &ChainTarget) -> Self {
        let partition = target.partition.clone();
        let namespace = target.namespace.clone();
        Self::new(&target.peer, Tenancy { partition, namespace }, &target.service)
    }

    pub(super) fn of_query(query: &EndpointsQuery) -> Option<Self> {
        match query {
            EndpointsQuery::Connect { scope, namespace, name, .. }
            | EndpointsQuery::LocalGateways { scope, namespace, name }
            | EndpointsQuery::NamedPort { scope, namespace, name, .. }
            | EndpointsQuery::Prepared { scope, namespace, name, .. } => {
                let partition = scope.partition.clone();
                let namespace = namespace.clone();
                Some(Self::new(&scope.peer, Tenancy { partition, namespace }, name))
            }
            EndpointsQuery::Service { .. } | EndpointsQuery::Servers => None,
        }
    }

    pub fn is_local(&self) -> bool {
        self.peer.is_local()
    }

    pub fn flow_end(&self) -> FlowEnd {
        let Service { name, tenancy } = &self.service;
        FlowEnd::new(&self.peer, &tenancy.partition, &tenancy.namespace, name)
    }

    pub fn scope(&self) -> Scope {
        Scope::peer(&self.service.tenancy.partition, &self.peer)
    }

    /// Returns the query for the addresses of all of the service's sidecars or remote gateways.
    pub fn endpoints_query(&self) -> EndpointsQuery {
        EndpointsQuery::Connect {
            scope: self.scope(),
            namespace: self.service.tenancy.namespace.clone(),
            name: self.service.name.clone(),
            filter: Str::default(),
            only_passing: false,
        }
    }

    /// Compares the names as the catalog does, without regard to case.
    pub fn is_same(&self, other: &Self) -> bool {
        self.peer.matches(&other.peer)
            && self.service.tenancy == other.service.tenancy
            && self.service.name.matches(&other.service.name)
    }

    pub(super) fn full_name(&self) -> FullName<'_> {
        FullName::new(&self.peer, &self.service.tenancy, &self.service.name)
    }

    /// Returns the service's partition and namespace, for a command.
    pub(super) fn command_scope(&self) -> commands::Scope<'_> {
        let Tenancy { partition, namespace } = &self.service.tenancy;
        commands::Scope::new(partition, namespace)
    }

    fn qualified_name(&self) -> String {
        let service = &self.service;
        if self.is_local() {
            self.full_name().short().to_string()
        } else {
            service_name(service).to_string()
        }
    }
}

/// Formats as the description of a plan's cluster: `db`, or `db at peer east`.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.qualified_name())?;
        if self.is_local() { Ok(()) } else { write!(f, " at peer {}", self.peer) }
    }
}

/// The services in a target's namespace that it may have been mistaken for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nearby {
    /// The peers from which a service of the target's name is imported.
    pub exporters: Vec<PeerName>,
    /// The names of the local services that the token may read.
    pub local_names: Vec<ServiceName>,
    /// Set if ACLs cannot have hidden a local service of the target's name.
    pub is_complete: bool,
}

impl Nearby {
    /// Returns `true` if it is certain that no local service has this name.
    pub(super) fn lacks(&self, name: &str) -> bool {
        let stem =
            |other: &ServiceName| other.strip_suffix(SIDECAR_SUFFIX).unwrap_or(other).to_owned();
        self.is_complete
            && !self.local_names.iter().any(|it| ServiceName::of(&stem(it)).matches(name))
    }

    pub(super) fn unregistered(&self, code: Code, target: &Target) -> Finding {
        let finding = Finding::new(code, format!("{target} is not registered"));
        match closest(&target.service.name, self.local_names.iter().map(|name| &**name)) {
            Some(name) => finding.evidence(format!("Did you mean {name}?")),
            None => {
                finding.fix("Register it with `consul services register` or `consul connect run`.")
            }
        }
    }
}
