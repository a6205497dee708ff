//! The kind of object that each endpoint addresses, which decides whether the token supplies an
//! omitted partition or namespace.

use model::{
    ConfigEntry, Str, Tenancy, TxnOperation,
    acl::{
        Required,
        Resource::{Acl, Intention, Mesh, Node, Operator, Peering, Service},
        Subject::{self, Guarded, Imported, Public},
    },
    config_entry::permissions::required_to_read,
};

const NODES_AND_SERVICES: Subject = Guarded(&[Node, Service]);

/// Prefixes of endpoint paths. The first match applies, and other endpoints are [`Public`]. The
/// handlers of config entries and transactions choose a subject for each entry and operation.
const SUBJECTS: &[(&str, Subject)] = &[
    ("/v1/kv/", Subject::KEYS),
    ("/v1/health/node/", NODES_AND_SERVICES),
    ("/v1/health/state/", NODES_AND_SERVICES),
    ("/v1/health/", Subject::SERVICES),
    ("/v1/catalog/datacenters", Public),
    ("/v1/catalog/node", NODES_AND_SERVICES),
    ("/v1/catalog/", Subject::SERVICES),
    ("/v1/session/", Subject::SESSIONS),
    ("/v1/agent/checks", NODES_AND_SERVICES),
    ("/v1/agent/check/", Subject::SERVICES),
    ("/v1/agent/service", Subject::SERVICES),
    ("/v1/agent/health/", Subject::SERVICES),
    ("/v1/agent/connect/ca/roots", Public),
    ("/v1/agent/connect/xds-credential/", Public),
    ("/v1/agent/connect/", Subject::SERVICES),
    ("/v1/agent/troubleshoot/", Subject::SERVICES),
    ("/v1/acl/auth-method", Guarded(&[Acl])),
    ("/v1/acl/binding-rule", Guarded(&[Acl])),
    ("/v1/acl/polic", Guarded(&[Acl])),
    ("/v1/acl/role", Guarded(&[Acl])),
    ("/v1/acl/templated-", Guarded(&[Acl])),
    ("/v1/acl/token/self", Public),
    ("/v1/acl/token", Guarded(&[Acl])),
    ("/v1/cluster/login", Public),
    ("/v1/cluster/own-host/", Public),
    ("/v1/cluster/", Guarded(&[Acl])),
    ("/v1/connect/ca/", Public),
    ("/v1/connect/intentions", Guarded(&[Intention, Service])),
    ("/v1/connect/", Subject::SERVICES),
    ("/v1/coordinate/datacenters", Public),
    ("/v1/coordinate/", Subject::NODES),
    ("/v1/discovery-chain/", Subject::SERVICES),
    ("/v1/exported-services", Guarded(&[Mesh])),
    ("/v1/imported-services", Imported),
    ("/v1/internal/service-virtual-ip", Guarded(&[Mesh])),
    ("/v1/internal/ui/catalog-overview", Guarded(&[Operator])),
    ("/v1/internal/ui/exported-services", Guarded(&[Mesh, Service])),
    ("/v1/internal/ui/gateway-", Subject::SERVICES),
    ("/v1/internal/ui/node", NODES_AND_SERVICES),
    ("/v1/internal/ui/service", Subject::SERVICES),
    ("/v1/operator/peering-group/", Guarded(&[Peering])),
    ("/v1/operator/peering-terms", Guarded(&[Peering])),
    ("/v1/operator/usage", Guarded(&[Operator])),
    ("/v1/peering", Guarded(&[Peering])),
    ("/api/multicluster/", Subject::SERVICES),
];

/// Prefixes of the endpoints that read imported rows with `?peer=`.
const PEER_READS: [&str; 4] =
    ["/v1/catalog/", "/v1/health/", "/v1/internal/ui/node", "/v1/internal/ui/service"];

/// Prefixes of the endpoints that must look up an ID to learn which permission it requires.
const LOOKUPS_BY_ID: [&str; 6] = [
    "/v1/agent/check/",
    "/v1/agent/connect/plan/",
    "/v1/agent/connect/proxy-",
    "/v1/agent/health/service/id/",
    "/v1/agent/service/",
    "/v1/catalog/deregister",
];

pub(crate) fn of_endpoint(path: &str, is_peer_read: bool) -> Subject {
    if is_peer_read && PEER_READS.iter().any(|prefix| path.starts_with(prefix)) {
        return Imported;
    }
    SUBJECTS.iter().find(|(prefix, _)| path.starts_with(prefix)).map_or(Public, |row| row.1)
}

/// Returns `true` if the endpoint's errors differ between an unknown and a forbidden ID.
pub(crate) fn looks_up_id(path: &str) -> bool {
    LOOKUPS_BY_ID.iter().any(|prefix| path.starts_with(prefix))
        && !matches!(path, "/v1/agent/service/register" | "/v1/agent/connect/proxy-config")
}

pub(crate) fn of_config_kind(kind: &str) -> Subject {
    if required_to_read(&Tenancy::default(), kind, &Str::default()) == Required::Nothing {
        return Public;
    }
    match ConfigEntry::resource_of_kind(kind) {
        Service => Subject::SERVICES,
        Intention => Guarded(&[Intention, Service]),
        // The entry of a gateway is written with `mesh`, and read with `service`.
        _ => Guarded(&[Mesh, Service]),
    }
}

pub(crate) fn of_operation(operation: &TxnOperation) -> Subject {
    match operation {
        TxnOperation::Kv(..) => Subject::KEYS,
        TxnOperation::Node(..) => Subject::NODES,
        TxnOperation::Check(_, check) if check.service_id.is_empty() => NODES_AND_SERVICES,
        TxnOperation::Service(..) | TxnOperation::Check(..) => Subject::SERVICES,
        TxnOperation::DestroySession(..) => Subject::SESSIONS,
    }
}
