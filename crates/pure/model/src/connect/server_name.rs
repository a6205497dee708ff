//! Server names in the handshakes of proxies.

use super::ServiceId;
use crate::{Tenancy, tenancy::DEFAULT};

/// The server name by which a service of this cluster is called:
/// `NAME.NAMESPACE.DATACENTER.internal.TRUST_DOMAIN`, and with its partition outside of the default
/// one.
pub fn service_sni(id: &ServiceId) -> String {
    let ServiceId { host, partition, namespace, datacenter, name } = id;
    match &**partition {
        DEFAULT => format!("{name}.{namespace}.{datacenter}.internal.{host}"),
        partition => format!("{name}.{namespace}.{partition}.{datacenter}.internal-v1.{host}"),
    }
}

/// The server name by which the peer `peer`, as its exporter calls it, calls a service of that
/// exporter. Importers never make it: it comes with each imported instance.
pub fn peered_sni(name: &str, tenancy: &Tenancy, peer: &str, trust_domain: &str) -> String {
    let Tenancy { partition, namespace } = tenancy;
    format!("{name}.{namespace}.{partition}.{peer}.external.{trust_domain}")
}
