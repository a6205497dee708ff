//! Type URLs of the peering stream's four resource types (docs/internals/peering-protocol.md,
//! "Resources").
//!
//! A type URL serves both as the `ResourceURL` of requests and responses and as the type of the
//! `Any` payload.

/// Type URL of a service with all its instances, or of a service's synthetic sidecar proxy.
pub const EXPORTED_SERVICE: &str =
    "type.googleapis.com/hashicorp.consul.internal.peerstream.ExportedService";

/// Type URL of the list of all exported service names. Added in Consul 1.14.
pub const EXPORTED_SERVICE_LIST: &str =
    "type.googleapis.com/hashicorp.consul.internal.peerstream.ExportedServiceList";

/// Type URL of the sender's CA roots.
pub const TRUST_BUNDLE: &str =
    "type.googleapis.com/hashicorp.consul.internal.peering.PeeringTrustBundle";

/// Type URL of the addresses at which the sender's servers can be dialed.
pub const SERVER_ADDRESSES: &str =
    "type.googleapis.com/hashicorp.consul.internal.peering.PeeringServerAddresses";

#[cfg(test)]
mod tests {
    use prost::Name;

    use crate::peering::{PeeringServerAddresses, PeeringTrustBundle};
    use crate::peerstream::{ExportedService, ExportedServiceList};

    #[test]
    fn constants_name_the_generated_messages() {
        assert_eq!(super::EXPORTED_SERVICE, ExportedService::type_url());
        assert_eq!(super::EXPORTED_SERVICE_LIST, ExportedServiceList::type_url());
        assert_eq!(super::TRUST_BUNDLE, PeeringTrustBundle::type_url());
        assert_eq!(super::SERVER_ADDRESSES, PeeringServerAddresses::type_url());
    }
}
