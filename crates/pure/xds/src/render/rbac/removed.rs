//! The removed hosts that a filter chain must refuse, as an RBAC principal.
//!
//! A principal's name also matches a certificate's subject. With 3,000 hosts, one principal for
//! each would make a connection four times as costly, so one expression lists them all.

use mesh::{
    Trust,
    plan::{Issuer, RemovedHosts},
};
use model::join::{DeniedHost, HostId};

use super::{
    caller::{self, authenticated, combine},
    grants::Grants,
};
use crate::proto::{Principal, principal::Identifier};

/// Maximum number of hosts in one expression, which keeps it within RE2's memory budget.
const MAX_HOSTS: usize = 3_000;
/// An ambiguous suffix that no subject has. It keeps RE2 from building its one-pass matcher, whose
/// tables would triple the memory of each filter chain.
const NOT_ONE_PASS: &str = "(?:x?x)?";

/// The removed hosts of each cluster that may have a certificate that one filter chain admits.
#[derive(Debug, Default)]
pub(in crate::render) struct Removed<'a>(Vec<(Issuer<'a>, Vec<&'a DeniedHost>)>);

impl<'a> Removed<'a> {
    /// Selects the hosts for a chain that accepts the certificates in `trust`. Without `grants`,
    /// the chain admits every service.
    pub(in crate::render) fn new(
        all: &'a RemovedHosts,
        trust: &'a Trust,
        grants: Option<&Grants>,
    ) -> Self {
        let lists = trust.issuers().into_iter().filter_map(|issuer| {
            let mut hosts: Vec<_> = all.of(&issuer.peer).iter().collect();
            if let Some(grants) = grants.filter(|_| !hosts.is_empty()) {
                let admits = grants.admits_host_of(issuer.trust_domain, &trust.local.trust_domain);
                hosts.retain(|host| admits(host));
            }
            (!hosts.is_empty()).then_some((issuer, hosts))
        });
        Self(lists.collect())
    }

    /// Returns the hosts whose open connections must end.
    pub(in crate::render) fn draining(&self) -> Vec<HostId> {
        let hosts = self.0.iter().flat_map(|(_, hosts)| hosts);
        hosts.filter(|host| host.drains).map(|host| host.host).collect()
    }

    /// Returns a principal that matches the hosts' certificates, or `None` if there is no host.
    pub(super) fn principal(&self) -> Option<Principal> {
        let clusters = self.0.iter().map(|(issuer, hosts)| {
            let subjects = hosts.chunks(MAX_HOSTS).map(|hosts| {
                let ids: Vec<String> = hosts.iter().map(|it| it.host.to_string()).collect();
                let prefix = HostId::COMMON_NAME_PREFIX;
                authenticated(format!("CN={prefix}(?:{}){NOT_ONE_PASS}", ids.join("|")))
            });
            // The subject comes first, because it rules out nearly every caller.
            let subject = combine(Identifier::OrIds, subjects.collect());
            let mut all = vec![subject, caller::in_domain(issuer.trust_domain)];
            all.extend(issuer.datacenter.map(caller::in_datacenter));
            combine(Identifier::AndIds, all)
        });
        (!self.0.is_empty()).then(|| combine(Identifier::OrIds, clusters.collect()))
    }
}
