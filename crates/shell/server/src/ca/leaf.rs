//! Requests to sign the leaf certificate of a service, gateway or client agent, and their ACLs.

use std::collections::BTreeSet;

use mesh::plan::{INGRESS_WILDCARD, Identity, certified_name};
use model::{
    ConfigEntry, ServiceKind, Str, Tenancy, Timestamp,
    acl::{Access::Write, Permission, Required, Resource},
    connect::ServiceId,
    intention::Service,
    join::HostId,
    tenancy::default_name,
};
use pki::{IngressCsr, LeafCsr};
use serde::{Deserialize, Serialize};
use state::{Reader, Store, query::ConfigEntryGet};

use crate::{RpcError, replica::Replica};

/// A certificate signing request. The private key stays on the requesting agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SignLeaf {
    /// PEM-encoded PKCS#10 request that identifies a service, a gateway or a client agent.
    pub csr_pem: String,
}

/// A signed leaf certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedLeaf {
    /// The leaf certificate and any intermediates, PEM-encoded and newline-terminated.
    pub chain_pem: String,
    /// SPIFFE ID of the service.
    pub uri: String,
    /// ID of the CA root that signed the certificate.
    pub root_id: String,
    /// The serial number as hex pairs joined by colons.
    pub serial_hex: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// Store index at the time of signing.
    pub index: u64,
}

impl SignLeaf {
    /// Returns the permissions needed to sign the CSR: `service:write` on its service, or
    /// `mesh:write` for a mesh gateway. Agents are exempt, because they renew certificates on
    /// behalf of callers that were already authorized. The certificate of a client agent requires
    /// `node:write`.
    pub(crate) fn required_permissions(&self) -> Required {
        let identity = match LeafCsr::from_pem(&self.csr_pem) {
            Ok(LeafCsr::Agent(request)) => {
                let tenancy = Tenancy::of_partition(&request.id.partition);
                return Permission::named(Resource::Node, Write, &tenancy, &request.id.node);
            }
            Ok(LeafCsr::Service(request)) => Identity::Service(service_of(request.service())),
            Ok(LeafCsr::Ingress(request)) => Identity::Service(service_of(&request.service)),
            Ok(LeafCsr::MeshGateway(request)) => {
                Identity::MeshGateway { partition: request.id.partition }
            }
            // A malformed CSR is rejected when it is signed.
            Err(_) => return Required::Nothing,
        };
        Required::Any(vec![Required::AgentOnly, identity.required_permission()])
    }
}

fn service_of(id: &ServiceId) -> Service {
    let tenancy = Tenancy { partition: id.partition.clone(), namespace: id.namespace.clone() };
    Service { name: id.name.clone().into(), tenancy }
}

/// Returns the partition whose turn at the signing limit a request takes. A name that is no
/// partition counts as the default one, so that a caller cannot invent more turns.
pub(super) fn charged_partition(store: &Store, request: &LeafCsr) -> Str {
    let partition = match request {
        LeafCsr::Agent(request) => &request.id.partition,
        LeafCsr::MeshGateway(request) => &request.id.partition,
        LeafCsr::Service(request) => &request.service().partition,
        LeafCsr::Ingress(request) => &request.service.partition,
    };
    if store.has_partition(partition) { partition.clone() } else { default_name() }
}

/// Makes sure that a removal of `host` will deny the requested certificate. Proxies get only the
/// denials of the services that they admit, so the host's record must cover this one.
pub(super) async fn record_for_removal(
    replica: &Replica,
    host: HostId,
    request: &LeafCsr,
) -> Result<(), RpcError> {
    let service = match request {
        LeafCsr::Agent(_) => return Ok(()),
        LeafCsr::MeshGateway(_) => None,
        LeafCsr::Service(request) => Some(service_of(request.service())),
        LeafCsr::Ingress(request) => Some(service_of(&request.service)),
    };
    let service = service.as_ref().map(|service| (&service.tenancy, service.name.as_str()));
    let Some(command) = state::hosts::certify(&replica.store(), host, service) else {
        return Ok(());
    };
    if replica.command(command).await?.is_success() {
        return Ok(());
    }
    let text = "Permission denied: the token's host was removed; join it again with a new token";
    Err(RpcError::PermissionDenied(text.to_owned()))
}

/// Checks that the service's `ingress-gateway` entry justifies each requested DNS name. Otherwise
/// `service:write` on any service would obtain a certificate for any host.
pub(super) fn check_ingress_names(store: &Store, request: &IngressCsr) -> Result<(), RpcError> {
    let Service { name, tenancy } = service_of(&request.service);
    let query = ConfigEntryGet {
        tenancy,
        kind: ServiceKind::IngressGateway.as_str().into(),
        name: name.clone().into(),
    };
    let entry = Reader::new(store).query_unfiltered(&query);
    let Some(ConfigEntry::IngressGateway(entry)) = entry.as_deref() else {
        return Err(RpcError::PermissionDenied(format!(
            "Permission denied: only an ingress gateway's certificate may have DNS names; write \
             an ingress-gateway config entry named {name:?}"
        )));
    };
    let services = entry.listeners.iter().flat_map(|listener| listener.services.iter());
    let hosts: BTreeSet<String> = services
        .flat_map(|service| service.hosts.iter())
        .map(|host| certified_name(host))
        .collect();
    let is_foreign = |name: &&String| !name.starts_with(INGRESS_WILDCARD) && !hosts.contains(*name);
    match request.dns_names().iter().find(is_foreign) {
        None => Ok(()),
        Some(host) => Err(RpcError::PermissionDenied(format!(
            "Permission denied: ingress gateway {name:?} does not serve \"{host:.255}\"; add it to \
             Hosts in its config entry"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use model::{
        Caller,
        acl::{Authorizer, DefaultPolicy, Rules},
    };
    use serde_json::json;
    use state::{Envelope, FORMAT, RequestId};

    use super::*;

    const EDGE: &str = "spiffe://c1.consul/ns/default/dc/dc1/svc/edge";

    fn csr(uri: &str, dns_names: &[&str]) -> String {
        let dns_names: Vec<String> = dns_names.iter().map(ToString::to_string).collect();
        pki::generate_ingress_csr(uri, &dns_names).unwrap().csr_pem
    }

    /// Covers mesh/M-11.
    #[test]
    fn gateway_certificates_require_their_own_permissions() {
        let may_sign = |csr_pem: String, rules: &str| {
            let authorizer = Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny);
            let required = SignLeaf { csr_pem }.required_permissions();
            required.is_met(&Caller::ANONYMOUS, &|permission| authorizer.allows(permission))
        };
        let (mesh, services) = ("mesh = \"write\"", "service_prefix \"\" { policy = \"write\" }");
        let gateway = || csr("spiffe://c1.consul/gateway/mesh/dc/dc1", &[]);
        assert!(may_sign(gateway(), mesh));
        assert!(!may_sign(gateway(), services) && !may_sign(gateway(), "mesh = \"read\""));
        assert!(may_sign(csr(EDGE, &["a.example"]), services));
        assert!(!may_sign(csr(EDGE, &["a.example"]), mesh));
    }

    #[test]
    fn only_hosts_of_the_ingress_entry_are_certified() {
        let check = |store: &Store, dns_names: &[&str]| {
            let Ok(LeafCsr::Ingress(request)) = LeafCsr::from_pem(&csr(EDGE, dns_names)) else {
                panic!("not an ingress gateway's CSR");
            };
            check_ingress_names(store, &request).is_ok()
        };
        let mut store = Store::default();
        assert!(!check(&store, &["*.ingress.consul"]));
        let listener = json!({
            "Port": 1, "Protocol": "http", "Services": [{"Name": "api", "Hosts": ["A.example:1"]}],
        });
        for (index, raw) in (1..).zip([
            json!({"Kind": "service-defaults", "Name": "api", "Protocol": "http"}),
            json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": [listener]}),
        ]) {
            let mut entry = ConfigEntry::decode(&raw).unwrap();
            entry.set_tenancy(&Tenancy::default());
            entry.normalize().unwrap();
            let put = json!({"ConfigPut": {"tenancy": Tenancy::default(), "entry": entry}});
            let (request_id, command) = (RequestId(index, 7), serde_json::from_value(put).unwrap());
            store.apply(index, &Envelope { format: FORMAT, now: index, request_id, command });
        }
        assert!(check(&store, &["*.ingress.consul", "a.example"]));
        assert!(!check(&store, &["a.example", "bank.example"]));
    }
}
