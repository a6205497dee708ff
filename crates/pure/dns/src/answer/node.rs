//! Node lookups (`<node>.node…`): a node's address and metadata.

use super::{Answerer, Question};
use crate::{
    Draft, Rcode, RecordData, RecordType,
    address::{self, Host},
    location::Location,
    text,
};

impl Answerer<'_> {
    /// Returns a node's records, or `None` if the node does not exist.
    ///
    /// As in Consul, a question for a record type that nodes never have gets an empty answer
    /// without a catalog lookup. Empty answers carry no SOA record, because an SOA would let
    /// resolvers keep caching the negative result after the node's next registration.
    pub(super) fn answer_node(
        &self,
        question: &Question<'_>,
        name: &str,
        location: &Location,
    ) -> Option<Draft> {
        if !matches!(
            question.kind,
            RecordType::A | RecordType::Aaaa | RecordType::Any | RecordType::Txt
        ) {
            return Some(Draft::new(Rcode::NoError));
        }
        let locality = self.resolve_locality(location)?;
        let node = self.catalog.node(&locality.scope, name)?;
        let ttl = self.node_ttl();
        let mut draft = Draft::new(Rcode::NoError);
        match address::node_host(self.zone, &node, question.kind) {
            _ if question.kind == RecordType::Txt => {}
            Some(Host::Ip(ip)) if question.kind.accepts_address(ip) => {
                draft.answers.push(self.build_record(question.name, ttl, RecordData::Address(ip)));
            }
            Some(Host::Name(host)) => {
                let records = self.follow_cname(&host, question);
                draft.answers = self.prepend_cname(question, &host, ttl, records);
            }
            Some(Host::Ip(_)) | None => {}
        }
        let wants_txt = matches!(question.kind, RecordType::Txt | RecordType::Any);
        if wants_txt || self.zone.config.node_meta_txt {
            let section = if wants_txt { &mut draft.answers } else { &mut draft.additionals };
            section.extend(
                text::node_txt(&node)
                    .map(|text| self.build_record(question.name, ttl, RecordData::Txt(text))),
            );
        }
        Some(draft)
    }
}
