//! Service lookups (`<service>.service…`, `<service>.connect…` and `<service>.ingress…`).

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use model::{CheckServiceNode, CheckStatus, shuffle::SplitMix64};

use super::{Answerer, Question, alias::limit_addresses, locality::Locality};
use crate::{
    DomainName, Draft, Rcode, RecordData, RecordType, Service,
    address::{self, Endpoint, Host},
    location::Location,
    lookup::InstanceSelector,
    text, ttl,
};

impl Answerer<'_> {
    /// Answers a `service` lookup with records for the healthy instances. Returns `None` if there
    /// are none.
    pub(super) fn answer_service(
        &self,
        question: &Question<'_>,
        name: &str,
        tag: Option<&str>,
        port: Option<&str>,
        location: &Location,
    ) -> Option<Draft> {
        let locality = self.resolve_locality(location)?;
        self.answer_instances(question, &locality, &locality.selector(name, tag, false), port)
    }

    /// Answers a `connect` lookup with records for the healthy instances that accept mesh
    /// connections for the service. Returns `None` if there are none.
    pub(super) fn answer_connect(
        &self,
        question: &Question<'_>,
        name: &str,
        location: &Location,
    ) -> Option<Draft> {
        let locality = self.resolve_locality(location)?;
        self.answer_instances(question, &locality, &locality.selector(name, None, true), None)
    }

    /// Answers an `ingress` lookup with records for the healthy ingress gateways that expose the
    /// service. Returns `None` if there are none.
    pub(super) fn answer_ingress(
        &self,
        question: &Question<'_>,
        name: &str,
        location: &Location,
    ) -> Option<Draft> {
        let locality = self.resolve_locality(location)?;
        let selector = InstanceSelector { ingress: true, ..locality.selector(name, None, false) };
        self.answer_instances(question, &locality, &selector, None)
    }

    fn answer_instances(
        &self,
        question: &Question<'_>,
        locality: &Locality,
        selector: &InstanceSelector<'_>,
        port: Option<&str>,
    ) -> Option<Draft> {
        let mut instances = self.catalog.healthy_instances(selector);
        if let Some(name) = port {
            instances =
                instances.into_iter().filter_map(|row| with_named_port(row, name)).collect();
        }
        if instances.is_empty() {
            return None;
        }
        SplitMix64::new(self.context.seed).shuffle(&mut instances);
        let ttl = ttl::service_ttl(&self.zone.config, selector.service);
        Some(self.instance_records(question, locality, &instances, ttl))
    }

    /// Builds the records for `instances`, preserving their order.
    pub(super) fn instance_records(
        &self,
        question: &Question<'_>,
        locality: &Locality,
        instances: &[CheckServiceNode],
        ttl: u32,
    ) -> Draft {
        let draft = match question.kind {
            RecordType::Srv => self.srv_records(question, locality, instances, ttl),
            _ => self.address_records(question, locality, instances, ttl),
        };
        self.add_soa_if_empty(draft, question.zone)
    }

    /// Builds one record per distinct instance address. A host name is returned, as a CNAME, only
    /// if no instance has a matching IP address, because a CNAME must be the only record for its
    /// name.
    fn address_records(
        &self,
        question: &Question<'_>,
        locality: &Locality,
        instances: &[CheckServiceNode],
        ttl: u32,
    ) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let limit = match self.zone.config.a_record_limit {
            0 => usize::MAX,
            limit => limit,
        };
        let mut seen = BTreeSet::new();
        let mut first_name = None;
        for instance in instances {
            let endpoint = self.endpoint(question, locality, instance);
            match endpoint.map(|endpoint| endpoint.host) {
                Some(Host::Ip(ip)) if matches_type(question.kind, ip) && seen.insert(ip) => {
                    draft.answers.push(self.build_record(
                        question.name,
                        ttl,
                        RecordData::Address(ip),
                    ));
                }
                Some(Host::Name(host)) if first_name.is_none() => first_name = Some(host),
                _ => {}
            }
            if draft.answers.len() == limit {
                break;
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
    fn srv_records(
        &self,
        question: &Question<'_>,
        locality: &Locality,
        instances: &[CheckServiceNode],
        ttl: u32,
    ) -> Draft {
        let mut draft = Draft::new(Rcode::NoError);
        let mut seen = BTreeSet::new();
        let mut resolved_targets = BTreeSet::new();
        let mut nodes_with_txt = BTreeSet::new();
        for instance in instances {
            let node = &instance.node;
            let Some(endpoint) = self.endpoint(question, locality, instance) else { continue };
            if !seen.insert((&*node.node, &*instance.service.address, endpoint.port)) {
                continue;
            }
            let node_name = self.node_name(&node.node, locality, question.client_zone);
            let Some(target) = self.srv_target(&endpoint, node_name.as_ref(), locality, question)
            else {
                continue;
            };
            if resolved_targets.insert(target.clone()) {
                draft.additionals.extend(match &endpoint.host {
                    Host::Ip(ip) => vec![self.build_record(&target, ttl, RecordData::Address(*ip))],
                    Host::Name(host) => self.follow_service_cname(host, question, ttl),
                });
            }
            let service = Service { weight: srv_weight(instance), port: endpoint.port, target };
            draft.answers.push(self.build_record(question.name, ttl, RecordData::Srv(service)));
            let owner = node_name.filter(|_| self.zone.config.node_meta_txt);
            if let Some(owner) = owner.filter(|name| nodes_with_txt.insert(name.clone())) {
                let texts = text::node_txt(node).map(RecordData::Txt);
                draft.additionals.extend(texts.map(|text| self.build_record(&owner, ttl, text)));
            }
        }
        draft
    }

    fn endpoint(
        &self,
        question: &Question<'_>,
        locality: &Locality,
        instance: &CheckServiceNode,
    ) -> Option<Endpoint> {
        address::instance_endpoint(
            self.zone,
            instance,
            locality.is_imported(),
            question.kind,
            question.name,
        )
    }

    /// Returns the SRV target for an endpoint. Falls back to an `addr` name if the node's name is
    /// not a valid domain name or resolves to another address.
    fn srv_target(
        &self,
        endpoint: &Endpoint,
        node_name: Option<&DomainName>,
        locality: &Locality,
        question: &Question<'_>,
    ) -> Option<DomainName> {
        match (&endpoint.host, node_name) {
            (Host::Name(host), _) => Some(host.clone()),
            (Host::Ip(_), Some(name)) if endpoint.is_node_address => Some(name.clone()),
            (Host::Ip(ip), _) => self.address_name(*ip, locality, question.client_zone),
        }
    }
}

/// Replaces the instance's port with the named port `name`. Returns `None` if the instance has no
/// such port.
fn with_named_port(mut instance: CheckServiceNode, name: &str) -> Option<CheckServiceNode> {
    let named = instance.service.port_named(name)?.clone();
    if !named.default {
        let service = Arc::make_mut(&mut instance.service);
        service.port = named.port;
        // A tagged address only translates the default port. For any other named port, overwrite
        // the port in the tagged addresses as well.
        for address in service.tagged_addresses.values_mut() {
            address.port = named.port;
        }
    }
    Some(instance)
}

/// Returns `true` if `ip` answers a question of this type. Services have no TXT records, so TXT
/// questions get the addresses, as in Consul.
const fn matches_type(kind: RecordType, ip: IpAddr) -> bool {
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
