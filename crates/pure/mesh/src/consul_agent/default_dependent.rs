//! Finds the intentions that Consul's agent enforces only if it denies by default. The servers can
//! neither read that setting nor rewrite these intentions.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    Scope, ServiceName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    catalog::ServiceKind,
    intention::{Caller, Service},
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{GatewayServices, InstancesOfKind},
};

use super::{Capabilities, EnforcedIntentions, Enforcer, intentions::BELOW_WILDCARDS};
use crate::{authorize::DefaultPolicy, inbound::rules_for, rule::Rule};

/// Query for the intentions that Consul's agent enforces only if it denies by default. The result
/// maps the description of each to the nodes whose proxies must enforce it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DefaultDependentRules {
    /// Consul's client agents, by node name in lowercase.
    pub agents: BTreeMap<String, Capabilities>,
}

type NodesByRule = BTreeMap<String, BTreeSet<String>>;

agent_query!(DefaultDependentRules => NodesByRule, filtered: true, rows: BTreeMap::len);

impl DefaultDependentRules {
    fn permissions(&self) -> Required {
        Permission::unnamed(Resource::Operator, Read, &Tenancy::default())
    }

    fn read(&self, reader: &Reader<'_>) -> NodesByRule {
        let may_read = |resource, name: &Str| {
            let required = Permission::named(resource, Read, &Tenancy::default(), name);
            reader.missing_permission(&required).is_none()
        };
        let mut found = NodesByRule::new();
        let mut known = BTreeMap::new();
        for (kind, is_gateway) in
            [(ServiceKind::ConnectProxy, false), (ServiceKind::TerminatingGateway, true)]
        {
            for proxy in reader.query_unfiltered(&InstancesOfKind { scope: Scope::default(), kind })
            {
                let node = &proxy.node.node;
                let Some(&agent) = self.agents.get(&node.to_lowercase()) else { continue };
                let services = if is_gateway {
                    linked_services(reader, &proxy.service.service)
                } else {
                    vec![proxy.service.proxy.destination_service_name.clone()]
                };
                for service in services {
                    let key = (service.clone(), agent, is_gateway);
                    let rules = known
                        .entry(key)
                        .or_insert_with(|| describe(reader, &service, agent, is_gateway));
                    for rule in &*rules {
                        if may_read(Resource::Node, node.as_shared())
                            && may_read(Resource::Intention, service.as_shared())
                        {
                            found.entry(rule.clone()).or_default().insert(node.to_string());
                        } else {
                            reader.mark_filtered(true);
                        }
                    }
                }
            }
        }
        found
    }
}

fn linked_services(reader: &Reader<'_>, gateway: &ServiceName) -> Vec<ServiceName> {
    let query = GatewayServices { tenancy: Tenancy::default(), gateway: gateway.clone() };
    let services = reader.query_unfiltered(&query).into_iter().map(|link| link.service);
    services.filter(|it| &*it.namespace == DEFAULT).map(|it| it.name).collect()
}

fn describe(
    reader: &Reader<'_>,
    service: &ServiceName,
    agent: Capabilities,
    is_gateway: bool,
) -> Vec<String> {
    let source = |rule: &Rule| Caller::from_source(&rule.source, &rule.tenancy);
    let mut rules = rules_for(reader, &Service::in_default_tenancy(service));
    rules.retain(|rule| {
        let Caller { peer, service } = source(rule);
        !rule.allows() && (service.tenancy != Tenancy::default() || is_gateway && !peer.is_local())
    });
    // Assume a default of deny. Only a server with that default sends JWT requirements to the
    // agent, and any of the servers may have it.
    let default = DefaultPolicy::Explicit(false);
    let sent =
        EnforcedIntentions { service: service.clone(), default, enforcer: Enforcer::Envoy(agent) };
    rules.extend(sent.read(reader).into_iter().filter(|rule| {
        rule.jwt_requirements().next().is_some() && rule.source.precedence != BELOW_WILDCARDS
    }));
    let describe = |rule: &Rule| {
        let Caller { peer, service: Service { name, tenancy } } = source(rule);
        let cluster =
            if peer.is_local() { tenancy.partition.to_string() } else { format!("peer:{peer}") };
        format!("{cluster}/{}/{name} => {}", tenancy.namespace, rule.destination)
    };
    rules.iter().map(describe).collect()
}
