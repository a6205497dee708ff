//! SOA and NS records, and negative answers.

use model::{shuffle::SplitMix64, tenancy::DEFAULT};

use super::{Answerer, Question, locality::Locality};
use crate::{
    DomainName, Draft, Rcode, Record, RecordData, RecordType,
    address::{self, Host},
};

/// Maximum number of name servers in an answer.
const MAX_NAME_SERVERS: usize = 3;

impl Answerer<'_> {
    /// Answers an SOA or NS question. Every name in the zone gets the zone's own SOA or NS records.
    pub(super) fn answer_authority(&self, question: &Question<'_>) -> Draft {
        let (servers, glue) = self.name_servers(question);
        let mut draft = Draft::new(Rcode::NoError);
        if question.kind == RecordType::Soa {
            draft.answers.extend(self.soa(question.zone));
            draft.authorities = servers;
        } else {
            draft.answers = servers;
        }
        draft.additionals = glue;
        draft
    }

    /// Builds an NXDOMAIN answer (RFC 2308 section 2.1).
    pub(crate) fn nxdomain(&self, zone: &DomainName) -> Draft {
        let mut draft = Draft::new(Rcode::NxDomain);
        draft.authorities.extend(self.soa(zone));
        draft
    }

    pub(super) fn soa(&self, zone: &DomainName) -> Option<Record> {
        // Serial numbers wrap around (RFC 1982).
        self.zone.soa(zone, self.context.unix_seconds as u32)
    }

    /// Returns NS records for up to three random healthy servers, and their glue records.
    fn name_servers(&self, question: &Question<'_>) -> (Vec<Record>, Vec<Record>) {
        // Servers are always registered in the default partition, even if this agent is in another
        // partition.
        let locality = Locality::local(DEFAULT);
        let selector = locality.selector(model::catalog::CONSUL_SERVICE_NAME, None, false);
        let all = self.catalog.instances(&selector);
        let mut servers: Vec<_> =
            all.rows().iter().filter(|server| self.catalog.is_healthy(server)).collect();
        SplitMix64::new(self.context.seed).shuffle(&mut servers);
        let mut records = Vec::new();
        let mut glue = Vec::new();
        let ttl = self.node_ttl();
        let named_servers = servers.iter().filter_map(|server| {
            let node = &server.node;
            let is_valid_label = node.node.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-');
            let name = self
                .node_name(&node.node, &locality.scope, question.client_zone)
                .filter(|_| is_valid_label)?;
            Some((node, name.to_lowercase()))
        });
        for (node, name) in named_servers.take(MAX_NAME_SERVERS) {
            glue.extend(match address::node_host(self.zone, node, RecordType::Any) {
                Some(Host::Ip(ip)) => vec![self.build_record(&name, ttl, RecordData::Address(ip))],
                Some(Host::Name(host)) => {
                    let alias = self.build_record(&name, ttl, RecordData::Cname(host.clone()));
                    std::iter::once(alias).chain(self.follow_cname(&host, question)).collect()
                }
                None => Vec::new(),
            });
            records.push(self.build_record(
                question.client_zone,
                ttl,
                RecordData::NameServer(name),
            ));
        }
        (records, glue)
    }
}
