//! Service lookups (`<service>.service…`, `<service>.connect…` and `<service>.ingress…`).

use std::{borrow::Cow, collections::BTreeSet};

use model::{CheckServiceNode, Scope};
use state::query::{GroupMode, MemberInstances};

use super::{
    Answerer, Question,
    instances::{Instance, matches_type},
};
use crate::{
    CandidateCache, Draft, RecordType,
    address::Host,
    candidates::{Candidates, Criteria, Position},
    location::Location,
    lookup::InstanceSelector,
    ttl,
};

/// The result of a lookup, regardless of health.
#[derive(Clone, Copy)]
enum LookupRows<'r> {
    Catalog(&'r Scope, &'r [CheckServiceNode]),
    Group(GroupMode, &'r [MemberInstances]),
}

impl<'r> LookupRows<'r> {
    fn get(self, position: Position, port: Option<&'r str>) -> Option<Instance<'r>> {
        let (scope, rows) = match self {
            Self::Catalog(scope, rows) => (scope, rows),
            Self::Group(_, members) => {
                let member = members.get(position.member)?;
                (&member.scope, member.instances.as_slice())
            }
        };
        Some(Instance { scope, row: rows.get(position.instance)?, port })
    }
}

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
        self.sample(
            question,
            name,
            LookupRows::Group(group.mode, members),
            port,
            result.candidates(),
        )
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
        let rows = LookupRows::Catalog(selector.scope, result.rows());
        self.sample(question, selector.service, rows, port, result.candidates())
    }

    /// Answers with healthy instances in random order. Returns `None` if there are none.
    fn sample(
        &self,
        question: &Question<'_>,
        service: &str,
        rows: LookupRows<'_>,
        port: Option<&str>,
        cache: Option<&CandidateCache>,
    ) -> Option<Draft> {
        let criteria = Criteria {
            kind: question.kind,
            only_passing: self.zone.config.only_passing,
            translate_wan: self.zone.translate_wan,
        };
        let scan = || self.scan(question, rows, port);
        let candidates = match cache {
            Some(cache) => cache.get_or_scan(question.name, criteria, scan)?,
            None => Cow::Owned(scan()?),
        };
        let draws = if candidates.are_aliases { 1 } else { usize::MAX };
        let drawn = candidates.shuffled(self.context.seed).take(draws);
        let instances = drawn.filter_map(|position| rows.get(position, port));
        let ttl = ttl::service_ttl(&self.zone.config, service);
        Some(self.instance_records(question, instances, candidates.distinct_records, ttl))
    }

    /// Finds the instances that yield a record. Returns `None` if no instance is healthy.
    fn scan(
        &self,
        question: &Question<'_>,
        rows: LookupRows<'_>,
        port: Option<&str>,
    ) -> Option<Candidates> {
        let is_usable = |row: &CheckServiceNode| {
            self.catalog.is_healthy(row)
                && port.is_none_or(|name| row.service.port_named(name).is_some())
        };
        // The record type has no part in this choice, so that A and AAAA name the same member.
        let members = match rows {
            LookupRows::Catalog(..) => vec![0],
            LookupRows::Group(mode, members) => mode.select(members, is_usable),
        };
        let all = members.into_iter().flat_map(|member| {
            let positions = (0..).map(move |instance| Position { member, instance });
            positions.map_while(move |position| Some((position, rows.get(position, port)?)))
        });
        let mut usable = all.filter(|(_, instance)| is_usable(instance.row)).peekable();
        usable.peek()?;
        let mut positions = Vec::new();
        let mut aliases = Vec::new();
        let mut addresses = BTreeSet::new();
        let mut srv_keys = BTreeSet::new();
        for (position, instance) in usable {
            let Some(endpoint) = self.endpoint(question, instance) else { continue };
            match endpoint.host {
                _ if question.kind == RecordType::Srv => {
                    srv_keys.insert(instance.srv_key(endpoint.port));
                    positions.push(position);
                }
                Host::Ip(ip) if matches_type(question.kind, ip) => {
                    addresses.insert(ip);
                    positions.push(position);
                }
                Host::Ip(_) => {}
                Host::Name(_) => aliases.push(position),
            }
        }
        Some(if positions.is_empty() {
            Candidates { positions: aliases, distinct_records: 1, are_aliases: true }
        } else {
            let distinct_records = addresses.len() + srv_keys.len();
            Candidates { positions, distinct_records, are_aliases: false }
        })
    }
}
