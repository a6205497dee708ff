//! ACL permissions required to read, write and delete each kind of config entry.

use super::{
    ApiGateway, ConfigEntry, EntryKind, IngressGateway, JwtIssuer, Mesh, ProxyDefaults,
    SamenessGroup, ServiceResolver, TerminatingGateway,
};
use crate::{
    ServiceName, Str, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
    catalog::EnvoyExtension,
};

/// Name of an entry kind that has no Rust type in this crate.
const BOUND_GATEWAY: &str = "bound-api-gateway";

/// Returns the permissions required to read an entry.
pub fn required_to_read(tenancy: &Tenancy, kind: &str, name: &Str) -> Required {
    match kind {
        // Every proxy needs these entries.
        ProxyDefaults::KIND | Mesh::KIND | SamenessGroup::KIND => Required::Nothing,
        // Reading requires `service:read` on the gateway, whereas writing is governed by the `mesh`
        // permission.
        ApiGateway::KIND | BOUND_GATEWAY | IngressGateway::KIND | TerminatingGateway::KIND => {
            Permission::named(Resource::Service, Access::Read, tenancy, name)
        }
        // A proxy needs JWT providers to validate its callers' tokens, so `service:write` on any
        // service also allows reading them.
        JwtIssuer::KIND => {
            let any_service = Permission {
                resource: Resource::Service,
                access: Access::Write,
                names: Names::Any,
                tenancy: Tenancy::all_namespaces(&tenancy.partition),
            };
            Required::Any(vec![
                Required::Permission(any_service),
                entry_permission(tenancy, kind, name, Access::Read),
            ])
        }
        _ => entry_permission(tenancy, kind, name, Access::Read),
    }
}

/// Returns the permissions required to write an entry. An entry that routes traffic to another
/// local service also requires `service:read` on that service. Services imported from a peer need
/// no such permission.
pub fn required_to_write(tenancy: &Tenancy, entry: &ConfigEntry) -> Required {
    let on_entry = entry_permission(tenancy, entry.kind(), entry.name(), Access::Write);
    let empty = Str::from("");
    let targets: Vec<LocalTarget<'_>> = match entry {
        ConfigEntry::ServiceResolver(resolver) => resolver_targets(resolver, &empty),
        ConfigEntry::ServiceRouter(router) => {
            let targets = router.routes.iter().filter_map(|route| route.destination.as_ref());
            targets.map(|target| (&target.service, &target.namespace, &target.partition)).collect()
        }
        ConfigEntry::ServiceSplitter(splitter) => {
            let targets = splitter.splits.iter();
            targets.map(|target| (&target.service, &target.namespace, &target.partition)).collect()
        }
        // Also require write access to the `mesh` entry. Lua and Wasm code runs with the proxy's
        // access to its machine, which is more than control of one service should grant.
        ConfigEntry::ServiceDefaults(defaults)
            if defaults.envoy_extensions.iter().any(EnvoyExtension::runs_code) =>
        {
            let on_mesh = entry_permission(tenancy, Mesh::KIND, &empty, Access::Write);
            return Required::All(vec![on_entry, on_mesh]);
        }
        _ => return on_entry,
    };
    let or = |text: &Str, fallback: &Str| if text.is_empty() { fallback } else { text }.clone();
    let on_targets = targets.into_iter().filter_map(|(service, namespace, partition)| {
        let name = or(service.as_shared(), entry.name());
        let target_tenancy = Tenancy {
            partition: or(partition, &tenancy.partition),
            namespace: or(namespace, &tenancy.namespace),
        };
        let is_self = name == *entry.name() && target_tenancy == *tenancy;
        (!is_self)
            .then(|| Permission::named(Resource::Service, Access::Read, &target_tenancy, &name))
    });
    Required::All([on_entry].into_iter().chain(on_targets).collect())
}

/// The service, namespace and partition of a target. An empty element stands for that of the config
/// entry.
type LocalTarget<'e> = (&'e ServiceName, &'e Str, &'e Str);

/// Returns a resolver's redirect and failover targets, except those in a peer.
fn resolver_targets<'e>(resolver: &'e ServiceResolver, empty: &'e Str) -> Vec<LocalTarget<'e>> {
    let redirects = resolver.redirect.iter().filter(|target| target.peer.is_local());
    let mut targets: Vec<LocalTarget<'_>> =
        redirects.map(|target| (&target.service, &target.namespace, &target.partition)).collect();
    for failover in resolver.failover.values() {
        targets.push((&failover.service, &failover.namespace, empty));
        let others = failover.targets.iter().filter(|target| target.peer.is_local());
        targets
            .extend(others.map(|target| (&target.service, &target.namespace, &target.partition)));
    }
    targets
}

/// Returns the permissions required to delete an entry.
pub fn required_to_delete(tenancy: &Tenancy, kind: &str, name: &Str) -> Required {
    entry_permission(tenancy, kind, name, Access::Write)
}

fn entry_permission(tenancy: &Tenancy, kind: &str, name: &Str, access: Access) -> Required {
    match ConfigEntry::resource_of_kind(kind) {
        Resource::Mesh => {
            Permission::unnamed(Resource::Mesh, access, &Tenancy::of_partition(&tenancy.partition))
        }
        resource => Permission::named(resource, access, tenancy, name),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn extension_that_runs_code_requires_mesh_write() {
        let tenancy = Tenancy::default();
        let required = |name: &str| {
            let extensions = json!([{"Name": name}]);
            let entry =
                json!({"Kind": "service-defaults", "Name": "web", "EnvoyExtensions": extensions});
            required_to_write(&tenancy, &ConfigEntry::decode(&entry).unwrap())
        };
        let service = Permission::named(Resource::Service, Access::Write, &tenancy, &"web".into());
        assert_eq!(required("builtin/ext-authz"), service);
        let both =
            Required::All(vec![service, required_to_delete(&tenancy, Mesh::KIND, &"mesh".into())]);
        assert_eq!(required("builtin/lua"), both);
        assert_eq!(required("builtin/wasm"), both);
    }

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
        let to = |access, name: &str| {
            Permission::named(Resource::Service, access, &tenancy, &name.into())
        };
        let other_namespace = Tenancy { namespace: "b".into(), ..Tenancy::default() };
        assert_eq!(
            required_to_write(&tenancy, &entry),
            Required::All(vec![
                to(Access::Write, "web"),
                to(Access::Read, "shop"),
                to(Access::Read, "spare"),
                Permission::named(Resource::Service, Access::Read, &other_namespace, &"web".into()),
            ])
        );
    }

    #[test]
    fn each_kind_maps_to_its_acl_resource() {
        let resource = |kind: &str| match required_to_delete(&Tenancy::default(), kind, &"x".into())
        {
            Required::Permission(permission) => permission.resource,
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
        assert_eq!(
            required_to_read(&Tenancy::default(), "mesh", &"mesh".into()),
            Required::Nothing
        );
    }
}
