//! Prepared query lookups (`<name>.query…`).

use super::{Answerer, Question, Wanted, locality::Locality};
use crate::{
    Draft, Rcode,
    place::{Cluster, Place},
    ttl,
};

impl Answerer<'_> {
    /// Returns the query's instances in result order, or `None` if there are none.
    pub(super) fn prepared_query(
        &self,
        question: &Question<'_>,
        name: &str,
        place: &Place,
    ) -> Option<Draft> {
        if let Cluster::Datacenter(named) = &place.cluster
            && !named.eq_ignore_ascii_case(&self.zone.datacenter)
        {
            return None;
        }
        let partition = &self.partition(place);
        let found = (self.execute)(&Wanted { partition, name, subnet: self.subnet })?;
        if found.nodes.is_empty() {
            return None;
        }
        let of_service = || ttl::of_service(&self.zone.config, &found.service);
        let ttl = found.ttl().map_or_else(of_service, ttl::seconds);
        let at = Locality { scope: found.scope, namespace: found.namespace };
        let draft = self.records_of(question, &at, &found.nodes, ttl);
        Some(Draft { for_client: draft.rcode == Rcode::NoError, ..draft })
    }
}
