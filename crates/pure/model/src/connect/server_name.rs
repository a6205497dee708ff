//! SNI names used between mesh proxies.

use super::ServiceId;
use crate::{Tenancy, tenancy::DEFAULT};

/// Returns the SNI of a local service: `NAME.NAMESPACE.DATACENTER.internal.TRUST_DOMAIN`. Outside
/// the default partition, it also includes the partition and uses `internal-v1`.
pub fn service_sni(id: &ServiceId) -> String {
    let ServiceId { host, partition, namespace, datacenter, name } = id;
    match &**partition {
        DEFAULT => format!("{name}.{namespace}.{datacenter}.internal.{host}"),
        partition => format!("{name}.{namespace}.{partition}.{datacenter}.internal-v1.{host}"),
    }
}

/// Returns the SNI that a peer uses to reach an exported service. `peer` is the exporting cluster's
/// name for the importing cluster, which receives this SNI with each imported instance.
pub fn peered_sni(name: &str, tenancy: &Tenancy, peer: &str, trust_domain: &str) -> String {
    let Tenancy { partition, namespace } = tenancy;
    format!("{name}.{namespace}.{partition}.{peer}.external.{trust_domain}")
}
