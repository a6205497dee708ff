//! Intermediate representation of targets during resolution. A target is a service or one of its
//! subsets, in a datacenter or a peer.

use sha2::{Digest, Sha256};

use super::{ChainRequest, ServiceId, step::Step};
use crate::{
    PeerName, ServiceName, Str, Tenancy,
    config_entry::{Failover, FailoverTarget, Redirect},
    tenancy::default_name,
};

/// Length from which [`Target::short_id`] abbreviates an ID, in bytes.
const MAX_SHORT_ID_BYTES: usize = 512;

/// A target being resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) service: ServiceId,
    /// Name of the subset. An empty name selects all instances.
    pub(super) subset: Str,
    /// Datacenter of the service. Empty for an imported service.
    pub(super) datacenter: Str,
    /// Peer from which the service is imported. Empty for a local service.
    pub(super) peer: PeerName,
}

/// Replacements for the fields of a target. An empty string keeps the current value, except for
/// `peer`, which is always replaced.
#[derive(Clone, Debug, Default)]
pub(super) struct Rewrite {
    pub(super) service: ServiceName,
    pub(super) subset: Str,
    pub(super) partition: Str,
    pub(super) namespace: Str,
    pub(super) datacenter: Str,
    pub(super) peer: PeerName,
}

impl Target {
    pub(super) fn new(step: &Step, chain: &ChainRequest) -> Self {
        let Step { service, subset, .. } = step.clone();
        Self { service, subset, datacenter: chain.datacenter.clone(), peer: PeerName::local() }
    }

    /// Returns the ID used as the target's key and in error messages.
    pub(super) fn id(&self) -> String {
        let Self { service: ServiceId { tenancy, name }, subset, datacenter, peer } = self;
        let Tenancy { partition, namespace } = tenancy;
        if !peer.is_local() {
            return format!("{name}.{namespace}.{partition}.external.{peer}");
        }
        let dot = if subset.is_empty() { "" } else { "." };
        format!("{subset}{dot}{name}.{namespace}.{partition}.{datacenter}")
    }

    /// Returns a text of bounded length that is equal for two targets only if their IDs are. An
    /// abbreviation is longer than any ID that is returned whole, so it equals none of them.
    pub(super) fn short_id(&self) -> String {
        let id = self.id();
        if id.len() <= MAX_SHORT_ID_BYTES {
            return id;
        }
        let start = &id[..id.floor_char_boundary(MAX_SHORT_ID_BYTES)];
        format!("{start}...{}", hex::encode(Sha256::digest(&id)))
    }

    /// Returns a copy with `rewrite` applied.
    pub(super) fn rewritten(&self, rewrite: &Rewrite, chain: &ChainRequest) -> Self {
        let mut target = self.clone();
        if !rewrite.service.is_empty() && rewrite.service != target.service.name {
            target.service.name = rewrite.service.clone();
            // Clear the subset, because subset names apply only to the service that defines them.
            target.subset = "".into();
        }

        let tenancy = &mut target.service.tenancy;
        for (part, replacement) in [
            (&mut target.subset, &rewrite.subset),
            (&mut tenancy.partition, &rewrite.partition),
            (&mut tenancy.namespace, &rewrite.namespace),
            (&mut target.datacenter, &rewrite.datacenter),
        ] {
            if !replacement.is_empty() {
                *part = replacement.clone();
            }
        }
        target.peer = rewrite.peer.clone();
        if !target.peer.is_local() {
            target.datacenter = "".into();
            // Peer names are resolved in the partition of the service whose chain is being
            // compiled.
            tenancy.partition = chain.service.tenancy.partition.clone();
            if rewrite.namespace.is_empty() {
                tenancy.namespace = default_name();
            }
        } else if target.datacenter.is_empty() {
            target.datacenter = chain.datacenter.clone();
        }
        target
    }
}

impl Rewrite {
    /// Returns one rewrite per failover destination.
    pub(super) fn from_failover(failover: &Failover) -> Vec<Self> {
        let base = Self {
            service: failover.service.clone(),
            subset: failover.service_subset.clone(),
            namespace: failover.namespace.clone(),
            ..Self::default()
        };
        if !failover.datacenters.is_empty() {
            let in_datacenter =
                |datacenter: &Str| Self { datacenter: datacenter.clone(), ..base.clone() };
            failover.datacenters.iter().map(in_datacenter).collect()
        } else if !failover.targets.is_empty() {
            failover.targets.iter().map(Self::from).collect()
        } else {
            vec![base]
        }
    }
}

/// Implements conversion into `Rewrite` for redirects and failover targets, which have the same
/// fields.
macro_rules! rewrite_of {
    ($($kind:ty),+) => {
        $(impl From<&$kind> for Rewrite {
            fn from(to: &$kind) -> Self {
                Self {
                    service: to.service.clone(),
                    subset: to.service_subset.clone(),
                    partition: to.partition.clone(),
                    namespace: to.namespace.clone(),
                    datacenter: to.datacenter.clone(),
                    peer: to.peer.clone(),
                }
            }
        })+
    };
}

rewrite_of!(Redirect, FailoverTarget);
