//! Builds the address and SRV records of service instances, until the response is full.

use std::{collections::BTreeSet, net::IpAddr};

use model::{CheckServiceNode, CheckStatus, Scope};

use super::{Answerer, Question, alias::limit_addresses};
use crate::{
    DomainName, Draft, Rcode, RecordData, RecordType, Service,
    address::{self, Endpoint, Host},
    text,
};

/// An instance with the catalog that it is from.
#[derive(Clone, Copy)]
pub(super) struct Instance<'r> {
    pub(super) scope: &'r Scope,
    pub(super) row: &'r CheckServiceNode,
    /// Name of the port that the question asks for.
    pub(super) port: Option<&'r str>,
}

impl<'r> Instance<'r> {
    /// Returns a key that is equal for instances that share one SRV record.
    pub(super) fn srv_key(self, port: u16) -> (&'r str, &'r str, u16, &'r Scope) {
        (&self.row.node.node, &self.row.service.address, port, self.scope)
    }
}

impl Answerer<'_> {
    /// Builds at most `max_records` records for `instances`, preserving their order.
    ///
    /// Building stops after the first record that cannot fit in the response. That record is
    /// included, so that the truncation step sees that the response is incomplete.
    pub(super) fn instance_records<'r>(
        &self,
        question: &Question<'_>,
        instances: impl Iterator<Item = Instance<'r>>,
        max_records: usize,
        ttl: u32,
    ) -> Draft {
        let draft = match question.kind {
            RecordType::Srv => self.srv_records(question, instances, max_records, ttl),
            _ => self.address_records(question, instances, max_records, ttl),
        };
        self.add_soa_if_empty(draft, question.zone)
    }

    /// Builds one record per distinct instance address. A host name is returned, as a CNAME, only
    /// if no instance has a matching IP address, because a CNAME must be the only record for its
    /// name.
    fn address_records<'r>(
        &self,
        question: &Question<'_>,
        instances: impl Iterator<Item = Instance<'r>>,
        max_records: usize,
        ttl: u32,
    ) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let limit = match self.zone.config.a_record_limit {
            0 => usize::MAX,
            limit => limit,
        };
        let mut seen = BTreeSet::new();
        let mut first_name = None;
        let mut capacity = question.capacity;
        for instance in instances {
            match self.endpoint(question, instance).map(|endpoint| endpoint.host) {
                Some(Host::Ip(ip)) if matches_type(question.kind, ip) && seen.insert(ip) => {
                    let data = RecordData::Address(ip);
                    let fits = capacity.take(&data);
                    draft.answers.push(self.build_record(question.name, ttl, data));
                    if !fits || draft.answers.len() == limit.min(max_records) {
                        break;
                    }
                }
                Some(Host::Name(host)) if first_name.is_none() => first_name = Some(host),
                _ => {}
            }
        }
        if let (true, Some(host)) = (draft.answers.is_empty(), first_name) {
            let mut records = self.follow_service_cname(&host, question, ttl);
            limit_addresses(&mut records, limit);
            draft.answers = self.prepend_cname(question, &host, ttl, records);
        }
        draft
    }

    /// Builds one SRV record per distinct endpoint, with the targets' addresses in the additional
    /// section.
    fn srv_records<'r>(
        &self,
        question: &Question<'_>,
        instances: impl Iterator<Item = Instance<'r>>,
        max_records: usize,
        ttl: u32,
    ) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let mut seen = BTreeSet::new();
        let mut resolved_targets = BTreeSet::new();
        let mut nodes_with_txt = BTreeSet::new();
        let mut capacity = question.capacity;
        for instance in instances {
            let node = &instance.row.node;
            let Some(endpoint) = self.endpoint(question, instance) else { continue };
            if !seen.insert(instance.srv_key(endpoint.port)) {
                continue;
            }
            let node_name = self.node_name(&node.node, instance.scope, question.client_zone);
            let Some(target) =
                self.srv_target(&endpoint, node_name.as_ref(), instance.scope, question)
            else {
                continue;
            };
            if resolved_targets.insert(target.clone()) {
                draft.additionals.extend(match &endpoint.host {
                    Host::Ip(ip) => vec![self.build_record(&target, ttl, RecordData::Address(*ip))],
                    Host::Name(host) => self.follow_service_cname(host, question, ttl),
                });
            }
            let weight = srv_weight(instance.row);
            let data = RecordData::Srv(Service { weight, port: endpoint.port, target });
            let fits = capacity.take(&data);
            draft.answers.push(self.build_record(question.name, ttl, data));
            let owner = node_name.filter(|_| self.zone.config.node_meta_txt);
            if let Some(owner) = owner.filter(|name| nodes_with_txt.insert(name.clone())) {
                let texts = text::node_txt(node).map(RecordData::Txt);
                draft.additionals.extend(texts.map(|text| self.build_record(&owner, ttl, text)));
            }
            if !fits || draft.answers.len() == max_records {
                break;
            }
        }
        draft
    }

    pub(super) fn endpoint(
        &self,
        question: &Question<'_>,
        Instance { scope, row, port }: Instance<'_>,
    ) -> Option<Endpoint> {
        let is_imported = !scope.is_local();
        let mut endpoint =
            address::instance_endpoint(self.zone, row, is_imported, question.kind, question.name)?;
        // Use a named port's own number unless it is the default port. The endpoint already has the
        // default port, which a tagged address may have replaced.
        if let Some(named) = port.and_then(|name| row.service.port_named(name))
            && !named.default
        {
            endpoint.port = named.port;
        }
        Some(endpoint)
    }

    /// Returns the SRV target for an endpoint. Falls back to an `addr` name if the node's name is
    /// not a valid domain name or resolves to another address.
    fn srv_target(
        &self,
        endpoint: &Endpoint,
        node_name: Option<&DomainName>,
        scope: &Scope,
        question: &Question<'_>,
    ) -> Option<DomainName> {
        match (&endpoint.host, node_name) {
            (Host::Name(host), _) => Some(host.clone()),
            (Host::Ip(_), Some(name)) if endpoint.is_node_address => Some(name.clone()),
            (Host::Ip(ip), _) => self.address_name(*ip, scope, question.client_zone),
        }
    }
}

/// Returns `true` if `ip` answers a question of this type. Services have no TXT records, so TXT
/// questions get the addresses, as in Consul.
pub(super) const fn matches_type(kind: RecordType, ip: IpAddr) -> bool {
    matches!(kind, RecordType::Txt) || kind.accepts_address(ip)
}

/// Returns the instance's SRV weight for its health status.
fn srv_weight(instance: &CheckServiceNode) -> u16 {
    let weights = instance.service.weights;
    match instance.status() {
        CheckStatus::Passing => weights.passing,
        CheckStatus::Warning => weights.warning,
        // Critical instances are normally filtered out earlier, so this is reached mainly for an
        // unrecognized status.
        CheckStatus::Critical | CheckStatus::Maintenance => 1,
    }
}
