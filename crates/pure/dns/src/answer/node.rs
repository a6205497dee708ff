//! Node lookups (`<node>.node…`): a node's address and metadata.

use super::{Answerer, Question};
use crate::{
    Data, Draft, Rcode, RecordType,
    address::{self, Host},
    place::Place,
    text,
};

impl Answerer<'_> {
    /// Returns a node's records, or `None` if it does not exist.
    ///
    /// As in Consul, record types that nodes never have are answered without a lookup, and an empty
    /// answer has no SOA. An SOA would let resolvers cache the negative result beyond the next
    /// registration.
    pub(super) fn node(&self, question: &Question<'_>, name: &str, place: &Place) -> Option<Draft> {
        if !matches!(
            question.kind,
            RecordType::A | RecordType::Aaaa | RecordType::Any | RecordType::Txt
        ) {
            return Some(Draft::new(Rcode::NoError));
        }
        let at = self.locality(place)?;
        let node = self.catalog.node(&at.scope, name)?;
        let ttl = self.node_ttl();
        let mut draft = Draft::new(Rcode::NoError);
        match address::of_node(self.zone, &node, question.kind) {
            _ if question.kind == RecordType::Txt => {}
            Some(Host::Ip(ip)) if question.kind.wants(ip) => {
                draft.answers.push(self.record(question.name, ttl, Data::Address(ip)));
            }
            Some(Host::Name(host)) => {
                let records = self.follow(&host, question);
                draft.answers = self.alias(question, &host, ttl, records);
            }
            Some(Host::Ip(_)) | None => {}
        }
        let asked = matches!(question.kind, RecordType::Txt | RecordType::Any);
        if asked || self.zone.config.node_meta_txt {
            let section = if asked { &mut draft.answers } else { &mut draft.additionals };
            section.extend(
                text::of_node(&node).map(|text| self.record(question.name, ttl, Data::Text(text))),
            );
        }
        Some(draft)
    }
}
