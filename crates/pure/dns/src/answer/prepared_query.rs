//! Prepared query lookups (`<name>.query…`).

use super::{Answerer, PreparedQueryCall, Question, instances::Instance};
use crate::{
    Draft, Rcode,
    location::{Cluster, Location},
    ttl,
};

impl Answerer<'_> {
    /// Executes a prepared query and returns records for its instances, in result order. Returns
    /// `None` if the query does not exist, has no results, or is in another datacenter.
    pub(super) fn answer_prepared_query(
        &self,
        question: &Question<'_>,
        name: &str,
        location: &Location,
    ) -> Option<Draft> {
        if let Cluster::Datacenter(datacenter) = &location.cluster
            && !datacenter.eq_ignore_ascii_case(&self.zone.datacenter)
        {
            return None;
        }
        let partition = &self.resolve_partition(location);
        let result = (self.execute)(&PreparedQueryCall { partition, name, subnet: self.subnet })?;
        if result.nodes.is_empty() {
            return None;
        }
        let service_ttl = || ttl::service_ttl(&self.zone.config, &result.service);
        let ttl = result.ttl().map_or_else(service_ttl, ttl::seconds);
        let instances =
            result.nodes.iter().map(|row| Instance { scope: &result.scope, row, port: None });
        let draft = self.instance_records(question, instances, result.nodes.len(), ttl);
        Some(Draft { client_specific: draft.rcode == Rcode::NoError, ..draft })
    }
}
