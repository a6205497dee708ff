//! Service lookups (`<service>.service…`, `<service>.connect…` and `<service>.ingress…`).

use model::{CheckServiceNode, Scope};
use state::query::{GroupMode, MemberInstances};

use super::{
    Answerer, Question,
    instances::{Instance, matches_type},
};
use crate::{
    CandidateCache, Draft, RecordType,
    address::Host,
    candidates::{Candidates, Criteria, RecordKey, Role, find_candidates, shuffled},
    location::Location,
    lookup::InstanceSelector,
    ttl,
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
        let selector = locality.selector(name, tag, false);
        let Some(group) = &location.group else {
            return self.answer_instances(question, &selector, port);
        };
        let result = self.catalog.group_members(&selector, &group.name);
        let Some(members) = result.rows() else {
            let hint = Some("the sameness group does not exist in this partition".to_owned());
            return Some(Draft { hint, ..self.nxdomain(question.zone) });
        };
        self.sample(question, name, group.mode, members, port, result.candidates())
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
        self.answer_instances(question, &locality.selector(name, None, true), None)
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
        self.answer_instances(question, &selector, None)
    }

    fn answer_instances(
        &self,
        question: &Question<'_>,
        selector: &InstanceSelector<'_>,
        port: Option<&str>,
    ) -> Option<Draft> {
        let result = self.catalog.instances(selector);
        let scope = selector.scope.clone();
        let only =
            [MemberInstances { scope, is_disconnected: false, instances: result.rows().clone() }];
        self.sample(
            question,
            selector.service,
            GroupMode::Failover,
            &only,
            port,
            result.candidates(),
        )
    }

    /// Answers with healthy instances in random order. Returns `None` if there are none.
    fn sample(
        &self,
        question: &Question<'_>,
        service: &str,
        mode: GroupMode,
        members: &[MemberInstances],
        port: Option<&str>,
        cache: Option<&CandidateCache>,
    ) -> Option<Draft> {
        let criteria = Criteria {
            kind: question.kind,
            only_passing: self.zone.config.only_passing,
            translate_wan: self.zone.translate_wan,
        };
        let classify = |scope: &Scope, row: &CheckServiceNode| {
            self.role(question, Instance { scope, row, port })
        };
        let members = match cache {
            Some(cache) => cache.get(question.name, criteria, members, &classify),
            None => find_candidates(members, &[], &classify),
        };
        // Choose the group's members regardless of the record type, so that A and AAAA questions
        // are answered from the same member.
        let positions = mode.select(&members[..], Candidates::has_usable);
        if positions.is_empty() {
            return None;
        }
        let selected = positions.iter().filter_map(|position| members.get(*position));
        let records: usize = selected.clone().map(|it| it.instances.distinct_records()).sum();
        // If no instance yields a record, draw a single host name, which becomes a CNAME.
        let draws = if records == 0 { 1 } else { usize::MAX };
        let pools = selected.map(|MemberInstances { scope, instances, .. }| {
            (scope, if records == 0 { &instances.aliases } else { &instances.with_record })
        });
        let count = pools.clone().map(|(_, pool)| pool.len()).sum();
        let instances =
            shuffled(count, self.context.seed).take(draws).filter_map(|mut position| {
                pools.clone().find_map(|(scope, pool)| {
                    let row = pool.get(position);
                    position = position.saturating_sub(pool.len());
                    Some(Instance { scope, row: row?, port })
                })
            });
        let ttl = ttl::service_ttl(&self.zone.config, service);
        Some(self.instance_records(question, instances, records.max(1), ttl))
    }

    fn role(&self, question: &Question<'_>, instance: Instance<'_>) -> Role {
        let Instance { row, port, .. } = instance;
        let lacks_port = port.is_some_and(|name| row.service.port_named(name).is_none());
        if lacks_port || !self.catalog.is_healthy(row) {
            return Role::Unusable;
        }
        let Some(endpoint) = self.endpoint(question, instance) else { return Role::NoRecord };
        match endpoint.host {
            _ if question.kind == RecordType::Srv => Role::Record(RecordKey::Srv {
                node: row.node.node.clone(),
                address: row.service.address.clone(),
                port: endpoint.port,
            }),
            Host::Ip(ip) if matches_type(question.kind, ip) => Role::Record(RecordKey::Address(ip)),
            Host::Ip(_) => Role::NoRecord,
            Host::Name(_) => Role::Alias,
        }
    }
}
