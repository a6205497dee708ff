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

/// Returns `true` for a DNS name with which a certificate's holder could pose as a server. Peers
/// verify servers by a name in the trust domain, and by the Connect CA.
pub fn is_reserved_for_servers(name: &str, datacenter: &str, trust_domain: &str) -> bool {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let labels: Vec<&str> = name.split('.').collect();
    name.ends_with(&trust_domain.to_ascii_lowercase())
        || matches!(labels[..], ["server" | "*", second, ..] if second.eq_ignore_ascii_case(datacenter))
}
