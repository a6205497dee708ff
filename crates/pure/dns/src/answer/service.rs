//! Service lookups (`<service>.service…`, `<service>.connect…` and `<service>.ingress…`).

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use model::{CheckServiceNode, CheckStatus, shuffle::Sequence};

use super::{Answerer, Question, alias::choose_addresses, locality::Locality};
use crate::{
    Data, DomainName, Draft, Rcode, RecordType, Service,
    address::{self, Host, Reached},
    lookup::Wanted,
    place::Place,
    text, ttl,
};

impl Answerer<'_> {
    /// Returns the healthy instances of a service, or `None` if there are none.
    pub(super) fn service(
        &self,
        question: &Question<'_>,
        name: &str,
        tag: Option<&str>,
        port: Option<&str>,
        place: &Place,
    ) -> Option<Draft> {
        let at = self.locality(place)?;
        self.instances(question, &at, &at.wanted(name, tag, false), port)
    }

    /// Returns the healthy instances that accept mesh connections for a service, or `None` if there
    /// are none.
    pub(super) fn connect(
        &self,
        question: &Question<'_>,
        name: &str,
        place: &Place,
    ) -> Option<Draft> {
        let at = self.locality(place)?;
        self.instances(question, &at, &at.wanted(name, None, true), None)
    }

    /// Returns the healthy ingress gateways that expose a service, or `None` if there are none.
    pub(super) fn ingress(
        &self,
        question: &Question<'_>,
        name: &str,
        place: &Place,
    ) -> Option<Draft> {
        let at = self.locality(place)?;
        let wanted = Wanted { ingress: true, ..at.wanted(name, None, false) };
        self.instances(question, &at, &wanted, None)
    }

    fn instances(
        &self,
        question: &Question<'_>,
        at: &Locality,
        wanted: &Wanted<'_>,
        port: Option<&str>,
    ) -> Option<Draft> {
        let mut instances = self.catalog.healthy(wanted);
        if let Some(name) = port {
            instances = instances.into_iter().filter_map(|row| at_port(row, name)).collect();
        }
        if instances.is_empty() {
            return None;
        }
        Sequence::new(self.moment.seed).shuffle(&mut instances);
        let ttl = ttl::of_service(&self.zone.config, wanted.service);
        Some(self.records_of(question, at, &instances, ttl))
    }

    /// Builds the records for `instances`, preserving their order.
    pub(super) fn records_of(
        &self,
        question: &Question<'_>,
        at: &Locality,
        instances: &[CheckServiceNode],
        ttl: u32,
    ) -> Draft {
        let draft = match question.kind {
            RecordType::Srv => self.service_records(question, at, instances, ttl),
            _ => self.addresses(question, at, instances, ttl),
        };
        self.complete(draft, question.zone)
    }

    /// Builds one record per distinct address. A host name is used only if there is no IP address,
    /// because a CNAME must be the only record for its name.
    fn addresses(
        &self,
        question: &Question<'_>,
        at: &Locality,
        instances: &[CheckServiceNode],
        ttl: u32,
    ) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let limit = match self.zone.config.a_record_limit {
            0 => usize::MAX,
            limit => limit,
        };
        let (mut seen, mut first_name) = (BTreeSet::new(), None);
        for instance in instances {
            let reached = self.reached(question, at, instance);
            match reached.map(|reached| reached.host) {
                Some(Host::Ip(ip)) if wants(question.kind, ip) && seen.insert(ip) => {
                    draft.answers.push(self.record(question.name, ttl, Data::Address(ip)));
                }
                Some(Host::Name(host)) if first_name.is_none() => first_name = Some(host),
                _ => {}
            }
            if draft.answers.len() == limit {
                break;
            }
        }
        if let (true, Some(host)) = (draft.answers.is_empty(), first_name) {
            let mut records = self.follow_for_service(&host, question, ttl);
            choose_addresses(&mut records, limit);
            draft.answers = self.alias(question, &host, ttl, records);
        }
        draft
    }

    /// Builds one SRV record per distinct endpoint, with the targets' addresses in the additional
    /// section.
    fn service_records(
        &self,
        question: &Question<'_>,
        at: &Locality,
        instances: &[CheckServiceNode],
        ttl: u32,
    ) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let (mut seen, mut led_to, mut described) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for instance in instances {
            let node = &instance.node;
            let Some(reached) = self.reached(question, at, instance) else { continue };
            if !seen.insert((&*node.node, &*instance.service.address, reached.port)) {
                continue;
            }
            let node_name = self.node_name(&node.node, at, question.spelled);
            let Some(target) = self.target(&reached, node_name.as_ref(), at, question) else {
                continue;
            };
            if led_to.insert(target.clone()) {
                draft.additionals.extend(match &reached.host {
                    Host::Ip(ip) => vec![self.record(&target, ttl, Data::Address(*ip))],
                    Host::Name(host) => self.follow_for_service(host, question, ttl),
                });
            }
            let service = Service { weight: weight(instance), port: reached.port, target };
            draft.answers.push(self.record(question.name, ttl, Data::Service(service)));
            let owner = node_name.filter(|_| self.zone.config.node_meta_txt);
            if let Some(owner) = owner.filter(|name| described.insert(name.clone())) {
                let texts = text::of_node(node).map(Data::Text);
                draft.additionals.extend(texts.map(|text| self.record(&owner, ttl, text)));
            }
        }
        draft
    }

    fn reached(
        &self,
        question: &Question<'_>,
        at: &Locality,
        instance: &CheckServiceNode,
    ) -> Option<Reached> {
        address::of_instance(self.zone, instance, at.imported(), question.kind, question.name)
    }

    /// Returns the SRV target for an endpoint. Falls back to an `addr` name if the node's name is
    /// not a valid domain name or resolves to another address.
    fn target(
        &self,
        reached: &Reached,
        node_name: Option<&DomainName>,
        at: &Locality,
        question: &Question<'_>,
    ) -> Option<DomainName> {
        match (&reached.host, node_name) {
            (Host::Name(host), _) => Some(host.clone()),
            (Host::Ip(_), Some(name)) if reached.by_node => Some(name.clone()),
            (Host::Ip(ip), _) => self.address_name(*ip, at, question.spelled),
        }
    }
}

/// Returns the instance with the named port as its port, or `None` if it has no such port.
fn at_port(mut instance: CheckServiceNode, name: &str) -> Option<CheckServiceNode> {
    let named = instance.service.port_named(name)?.clone();
    if !named.default {
        let service = Arc::make_mut(&mut instance.service);
        service.port = named.port;
        // The port of a tagged address translates the default port only.
        for address in service.tagged_addresses.values_mut() {
            address.port = named.port;
        }
    }
    Some(instance)
}

/// Returns `true` if `ip` answers a question of this type. Services have no TXT records, so TXT
/// questions get the addresses, as in Consul.
const fn wants(kind: RecordType, ip: IpAddr) -> bool {
    matches!(kind, RecordType::Txt) || kind.wants(ip)
}

/// Returns the instance's SRV weight for its health status.
fn weight(instance: &CheckServiceNode) -> u16 {
    let weights = instance.service.weights;
    match instance.status() {
        CheckStatus::Passing => weights.passing,
        CheckStatus::Warning => weights.warning,
        // Critical instances are filtered out earlier, so this is an unrecognized status.
        CheckStatus::Critical | CheckStatus::Maintenance => 1,
    }
}
