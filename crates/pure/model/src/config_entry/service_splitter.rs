//! The `service-splitter` config entry, which splits traffic by weight across subsets and services.

mod weight;

use std::collections::BTreeSet;

pub use weight::Weight;

use super::{
    HeaderModifiers, InvalidEntry,
    settings::{entry, settings},
    validation::{reject, validate_entry_meta},
};
use crate::{
    ServiceName, Str,
    shape::{is_zero, null_when_empty_list},
};

entry! {
    /// A `service-splitter` config entry, which splits a service's traffic by weight.
    pub struct ServiceSplitter {
        /// Weighted destinations. Their weights must sum to 100.
        #[serde(with = "null_when_empty_list")]
        splits: Vec<ServiceSplit> as "Splits",
    }
}

settings! {
    /// A destination and its share of the traffic.
    pub struct ServiceSplit {
        /// Share of the traffic, in percent.
        weight: Weight as "Weight",
        /// Destination service. Defaults to the splitter's service.
        service: ServiceName as "Service" unless "is_zero",
        service_subset: Str as "ServiceSubset" unless "is_zero",
        /// Namespace of the destination service. Defaults to the splitter's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Partition of the destination service. Defaults to the splitter's partition.
        partition: Str as "Partition" unless "is_zero",
        request_headers: Option<HeaderModifiers> as "RequestHeaders" unless "is_zero",
        response_headers: Option<HeaderModifiers> as "ResponseHeaders" unless "is_zero",
    }
}

impl ServiceSplitter {
    pub(super) fn normalize(&self) -> Result<(), InvalidEntry> {
        if self.name.is_empty() {
            return reject("Name is required");
        }
        validate_entry_meta(&self.meta)?;
        if self.splits.is_empty() {
            return reject("no splits configured");
        }
        let mut seen = BTreeSet::new();
        for split in &self.splits {
            let service: &str = if split.service.is_empty() { &self.name } else { &split.service };
            let subset = &*split.service_subset;
            let namespace = &*split.namespace;
            let partition = &*split.partition;
            // Several splits may have the same destination if they modify headers.
            let is_plain = split.request_headers.is_none() && split.response_headers.is_none();
            if is_plain && !seen.insert((service, subset, namespace, partition)) {
                return reject(format!(
                    "split destination occurs more than once: service={service:?}, subset={subset:?}, \
                     namespace={namespace:?}, partition={partition:?}"
                ));
            }
        }
        let sum = Weight::sum(self.splits.iter().map(|split| split.weight));
        if sum == 100.0 {
            return Ok(());
        }
        reject(format!("the sum of all split weights must be 100, not {sum:.6}"))
    }
}
