//! What a caller needs to read, write and delete config entries, by kind.

use super::{
    ApiGateway, ConfigEntry, EntryKind, IngressGateway, JwtIssuer, Mesh, ProxyDefaults,
    ServiceResolver, TerminatingGateway,
};
use crate::{
    Str, Tenancy,
    acl::{Access, Names, Required, Resource, Right},
};

/// Kinds without a noun of that name here.
const BOUND_GATEWAY: &str = "bound-api-gateway";
const SAMENESS_GROUP: &str = "sameness-group";

/// Reading one entry.
pub fn to_read(tenancy: &Tenancy, kind: &str, name: &Str) -> Required {
    match kind {
        // Every proxy needs them.
        ProxyDefaults::KIND | Mesh::KIND | SAMENESS_GROUP => Required::Nothing,
        // Whoever sees a gateway's service sees its settings; writing them is about the whole mesh.
        ApiGateway::KIND | BOUND_GATEWAY | IngressGateway::KIND | TerminatingGateway::KIND => {
            Right::to(Resource::Service, Access::Read, tenancy, name)
        }
        // Whoever speaks for a service checks the tokens of its callers.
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

/// Writing an entry. One that sends calls elsewhere needs to see where; what a peer has is the
/// peer's to show.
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

/// Where a resolver leads: service, namespace, partition and peer, each of them empty for the same.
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

/// Deleting an entry.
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
    fn who_sends_calls_elsewhere_must_see_where_they_go() {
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
    fn each_kind_has_its_own_resource() {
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
