//! The `bound-api-gateway` entries, which tell Consul's agent the routes of each listener. Consul
//! stores them; here they are derived from the gateway and its routes.

use model::{
    Indexed, Protocol, Str, Tenancy,
    acl::Required,
    config_entry::{
        ApiGateway, ApiGatewayListener, Entries, EntryKind, FileSystemCertificate, HttpRoute,
        ResourceReference, permissions::required_to_read,
    },
    mesh::{
        config_graph::{GatewayRoute, RouteChecker, RouteVerdict, gateway_routes},
        discovery_chain::ServiceId,
    },
};
use serde::{Deserialize, Serialize};
use state::{Reader, query::ConfigEntryList};

use super::capabilities::Capabilities;

/// Query for the bindings of one API gateway, or of all that the caller may read.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BoundGateways {
    pub name: Option<Str>,
    pub agent: Capabilities,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BoundGateway {
    pub name: Str,
    pub listeners: Vec<BoundListener>,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BoundListener {
    pub name: Str,
    /// The routes, oldest first. The agent does not open a listener that has none.
    pub routes: Vec<ResourceReference>,
    pub certificates: Vec<ResourceReference>,
}

agent_query!(BoundGateways => Vec<BoundGateway>, filtered: true, rows: Vec::len);

impl BoundGateways {
    fn permissions(&self) -> Required {
        let to_read = |name| required_to_read(&Tenancy::default(), ApiGateway::KIND, name);
        self.name.as_ref().map_or(Required::Nothing, to_read)
    }

    fn read(&self, reader: &Reader<'_>) -> Vec<BoundGateway> {
        let tenancy = Tenancy::default();
        if let Some(name) = &self.name {
            let gateway = reader.entry_as::<ApiGateway>(&tenancy, name);
            return gateway.into_iter().map(|it| self.bind(reader, it)).collect();
        }
        let entries = reader.query(&ConfigEntryList { tenancy, kind: ApiGateway::KIND.into() });
        entries.iter().filter_map(|it| ApiGateway::of(it)).map(|it| self.bind(reader, it)).collect()
    }

    fn bind(&self, reader: &Reader<'_>, gateway: &ApiGateway) -> BoundGateway {
        let mut checker = RouteChecker::new(reader);
        let mut routes = gateway_routes(reader, gateway);
        let with_jwt = routes.iter().filter(|route| requires_jwt(route));
        let protected: Vec<_> = with_jwt.flat_map(|route| route.listeners.clone()).collect();
        routes.retain(|route| match RouteVerdict::stored(route.entry) {
            None | Some(RouteVerdict::Pending { .. }) => checker.check(route.entry).is_accepted(),
            Some(verdict) => verdict.is_accepted(),
        });
        routes.sort_by_key(|route| route.entry.indexes().0);
        let bind = |listener: &ApiGatewayListener| {
            let mut attached: Vec<_> =
                routes.iter().filter(|route| route.listeners.contains(&listener)).collect();
            let has_conflict = listener.protocol == Protocol::Tcp && attached.len() > 1;
            // Give the listener no routes if it has several TCP routes, or needs a protection that
            // the agent cannot apply. Omitting only a route that requires a JWT would let a broader
            // route serve its requests without one.
            if has_conflict
                || protected.contains(&listener)
                || !self.can_protect(reader, gateway, listener)
            {
                attached.clear();
            }
            attached.retain(|route| route.services.iter().chain([&route.id]).all(is_addressable));
            let reference = |route: &GatewayRoute<'_>| ResourceReference {
                kind: route.entry.kind().into(),
                name: route.entry.name().clone(),
                ..ResourceReference::default()
            };
            BoundListener {
                name: listener.name.clone(),
                routes: attached.into_iter().map(reference).collect(),
                certificates: listener
                    .tls
                    .certificates
                    .iter()
                    .filter(|it| self.can_load(reader, gateway, it))
                    .cloned()
                    .collect(),
            }
        };
        let indexes = routes.iter().map(|route| route.entry.indexes().1);
        BoundGateway {
            name: gateway.name.clone(),
            listeners: gateway.listeners.iter().map(bind).collect(),
            create_index: gateway.create_index,
            modify_index: indexes.fold(gateway.modify_index, u64::max),
        }
    }

    /// Returns `false` if the agent would serve the listener without its JWT check or its TLS.
    fn can_protect(
        &self,
        reader: &Reader<'_>,
        gateway: &ApiGateway,
        listener: &ApiGatewayListener,
    ) -> bool {
        listener.jwt_requirements().all(|jwt| jwt.providers.is_empty())
            && listener.tls.certificates.iter().all(|it| self.can_load(reader, gateway, it))
    }

    fn can_load(
        &self,
        reader: &Reader<'_>,
        gateway: &ApiGateway,
        certificate: &ResourceReference,
    ) -> bool {
        let from = ServiceId { tenancy: Tenancy::default(), name: gateway.name.clone().into() };
        let id = certificate.target(&from);
        is_addressable(&id)
            && Entries::entry(reader, &id.tenancy, &certificate.kind, &id.name).is_some()
            && (self.agent.certificate_files || &*certificate.kind != FileSystemCertificate::KIND)
    }
}

fn requires_jwt(route: &GatewayRoute<'_>) -> bool {
    let rules = HttpRoute::of(route.entry).into_iter().flat_map(|route| route.rules.iter());
    rules.flat_map(|rule| rule.jwt_requirements()).any(|jwt| !jwt.providers.is_empty())
}

fn is_addressable(id: &ServiceId) -> bool {
    id.tenancy == Tenancy::default()
}
