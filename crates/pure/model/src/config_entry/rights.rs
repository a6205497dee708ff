//! ACL permissions required to read, write and delete each kind of config entry.

use super::{
    ApiGateway, ConfigEntry, EntryKind, IngressGateway, JwtIssuer, Mesh, ProxyDefaults,
    ServiceResolver, TerminatingGateway,
};
use crate::{
    Str, Tenancy,
    acl::{Access, Names, Required, Resource, Right},
};

/// Kinds that have no Rust type in this crate.
const BOUND_GATEWAY: &str = "bound-api-gateway";
const SAMENESS_GROUP: &str = "sameness-group";

/// Returns the permissions required to read an entry.
pub fn to_read(tenancy: &Tenancy, kind: &str, name: &Str) -> Required {
    match kind {
        // Every proxy needs these entries.
        ProxyDefaults::KIND | Mesh::KIND | SAMENESS_GROUP => Required::Nothing,
        // Reading requires `service:read` on the gateway, while writing is guarded by `mesh`.
        ApiGateway::KIND | BOUND_GATEWAY | IngressGateway::KIND | TerminatingGateway::KIND => {
            Right::to(Resource::Service, Access::Read, tenancy, name)
        }
        // Any proxy with `service:write` needs these entries to validate its callers' JWTs.
        JwtIssuer::KIND => {
            let any_service = Right {
                resource: Resource::Service,
                access: Access::Write,
                names: Names::Any,
                tenancy: Tenancy::everywhere(&tenancy.partition),
            };
            Required::Any(vec![
                Required::Right(any_service),
                own(tenancy, kind, name, Access::Read),
            ])
        }
        _ => own(tenancy, kind, name, Access::Read),
    }
}

/// Returns the permissions required to write an entry. Routing traffic to another service also
/// requires `service:read` on it, unless it is imported from a peer.
pub fn to_write(tenancy: &Tenancy, entry: &ConfigEntry) -> Required {
    let own = own(tenancy, entry.kind(), entry.name(), Access::Write);
    let none = Str::from("");
    let targets: Vec<[&Str; 4]> = match entry {
        ConfigEntry::ServiceResolver(resolver) => targets_of(resolver, &none),
        ConfigEntry::ServiceRouter(router) => {
            let targets = router.routes.iter().filter_map(|route| route.destination.as_ref());
            targets.map(|to| [&to.service, &to.namespace, &to.partition, &none]).collect()
        }
        ConfigEntry::ServiceSplitter(splitter) => {
            let targets = splitter.splits.iter();
            targets.map(|to| [&to.service, &to.namespace, &to.partition, &none]).collect()
        }
        _ => return own,
    };
    let or = |text: &Str, absent: &Str| if text.is_empty() { absent } else { text }.clone();
    let seen = targets.into_iter().filter(|[.., peer]| peer.is_empty()).filter_map(
        |[service, namespace, partition, _]| {
            let name = or(service, entry.name());
            let place = Tenancy {
                partition: or(partition, &tenancy.partition),
                namespace: or(namespace, &tenancy.namespace),
            };
            let is_own = name == *entry.name() && place == *tenancy;
            (!is_own).then(|| Right::to(Resource::Service, Access::Read, &place, &name))
        },
    );
    Required::All([own].into_iter().chain(seen).collect())
}

/// Returns a resolver's targets as service, namespace, partition and peer. Empty parts default to
/// those of the entry.
fn targets_of<'e>(resolver: &'e ServiceResolver, none: &'e Str) -> Vec<[&'e Str; 4]> {
    let redirects = resolver.redirect.iter();
    let mut targets: Vec<[&Str; 4]> =
        redirects.map(|to| [&to.service, &to.namespace, &to.partition, &to.peer]).collect();
    for failover in resolver.failover.values() {
        targets.push([&failover.service, &failover.namespace, none, none]);
        let others = failover.targets.iter();
        targets.extend(others.map(|to| [&to.service, &to.namespace, &to.partition, &to.peer]));
    }
    targets
}

/// Returns the permissions required to delete an entry.
pub fn to_delete(tenancy: &Tenancy, kind: &str, name: &Str) -> Required {
    own(tenancy, kind, name, Access::Write)
}

fn own(tenancy: &Tenancy, kind: &str, name: &Str, access: Access) -> Required {
    match ConfigEntry::resource_of_kind(kind) {
        Resource::Mesh => {
            Right::to_all(Resource::Mesh, access, &Tenancy::of_partition(&tenancy.partition))
        }
        resource => Right::to(resource, access, tenancy, name),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn write_requires_read_on_routing_targets() {
        let tenancy = Tenancy::default();
        let entry = ConfigEntry::decode(&json!({
            "Kind": "service-resolver", "Name": "web",
            "Redirect": {"Service": "shop"},
            "Failover": {"*": {"Targets": [
                {"Service": "spare"}, {"Service": "web"}, {"Peer": "east"}, {"Namespace": "b"},
            ]}},
        }))
        .unwrap();
        let to = |access, name: &str| Right::to(Resource::Service, access, &tenancy, &name.into());
        let elsewhere = Tenancy { namespace: "b".into(), ..Tenancy::default() };
        assert_eq!(
            to_write(&tenancy, &entry),
            Required::All(vec![
                to(Access::Write, "web"),
                to(Access::Read, "shop"),
                to(Access::Read, "spare"),
                Right::to(Resource::Service, Access::Read, &elsewhere, &"web".into()),
            ])
        );
    }

    #[test]
    fn each_kind_maps_to_its_acl_resource() {
        let resource = |kind: &str| match to_delete(&Tenancy::default(), kind, &"x".into()) {
            Required::Right(right) => right.resource,
            other => panic!("{other:?}"),
        };
        let service =
            ["service-defaults", "service-resolver", "service-router", "service-splitter"];
        for kind in super::super::KINDS {
            let expected = match kind {
                "service-intentions" => Resource::Intention,
                _ if service.contains(&kind) => Resource::Service,
                _ => Resource::Mesh,
            };
            assert_eq!(resource(kind), expected, "{kind}");
        }
        assert_eq!(to_read(&Tenancy::default(), "mesh", &"mesh".into()), Required::Nothing);
    }
}
