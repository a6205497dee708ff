//! Gives each finding of a peering its [`Code`].
//!
//! The variants of [`Finding`] are released JSON, and are frozen: a new condition gets a row in the
//! table of findings, and no variant.

use model::peering::Finding;

use crate::report::Code;

/// Returns the code of the condition.
pub const fn code(finding: &Finding) -> Code {
    match finding {
        Finding::ConnectionRefused { .. }
        | Finding::ConnectTimeout { .. }
        | Finding::Unreachable { .. }
        | Finding::NoSuchHost { .. } => Code::PeeringUnreachable,
        Finding::ClockSkew { .. } | Finding::CertificateExpired { .. } => Code::PeeringClockSkew,
        Finding::UntrustedCertificate { .. } => Code::PeeringUntrusted,
        Finding::PeerStarting { .. } => Code::PeeringPeerStarting,
        Finding::PeeringUnsupported { .. } => Code::PeeringUnsupported,
        Finding::UnknownToPeer { .. }
        | Finding::Superseded { .. }
        | Finding::StreamRejected { .. } => Code::PeeringRejected,
        Finding::StreamLost { .. } | Finding::DialerDisconnected | Finding::StreamSilent => {
            Code::PeeringDisconnected
        }
        Finding::TokenUnused => Code::PeeringTokenUnused,
        Finding::UnusableAdvertisedAddresses { .. } => Code::PeeringAdvertisedAddresses,
        Finding::DeletedByPeer | Finding::DeletedLocally => Code::PeeringEnded,
        Finding::ResourceRejected { .. } => Code::PeeringDegraded,
        Finding::ExportedToUnknownPeer { .. } => Code::PeeringMissing,
        Finding::ExportsUnregistered { .. } => Code::DestinationUnregistered,
        Finding::ExportsCritical { .. } | Finding::ImportsCritical { .. } => {
            Code::InstancesUnhealthy
        }
        Finding::NoAllowingIntention { .. } => Code::IntentionMissing,
        Finding::LocalGatewayFailed { .. } => Code::LocalGatewayCannotReach,
        Finding::ProxyFailed { .. } => Code::PeeringProxyFailed,
        Finding::NoMeshGateway | Finding::GatewayBypassed { .. } => Code::PeeringGatewayBypassed,
        Finding::ExportsUncallable { .. } => Code::ExportUncallable,
        Finding::ChainsBypassed { .. } => Code::ExportChainBypassed,
        Finding::ImportsUncallable { .. } => Code::EndpointsUnhealthy,
        Finding::CallsDegraded { .. } => Code::EndpointsDegraded,
        Finding::CallsUnchecked { .. } => Code::DestinationUnchecked,
        Finding::CallsFailed { .. } => Code::TrafficFailing,
        Finding::CallsRestricted { .. } => Code::IntentionRestricted,
        Finding::ImportsOutsideMesh { .. } | Finding::UpstreamsNotImported { .. } => {
            Code::ImportMissing
        }
        Finding::CannotWrite { .. } => Code::ServerCannotWrite,
        Finding::PeerCannotWrite => Code::DestinationCannotWrite,
        Finding::ProxiesCritical { .. } => Code::PeeringProxiesCritical,
        Finding::ExportsOutsideMesh { .. } => Code::ExportNoSidecar,
        Finding::EndpointUnreachable { .. } => Code::ReachFailed,
        Finding::EndpointUnresponsive { .. } => Code::ReachNoHandshake,
        Finding::EndpointsUnchecked { .. } => Code::ReachSkipped,
        Finding::LoopbackExported { .. } => Code::SidecarLoopback,
        Finding::LoopbackImported { .. } => Code::ImportLoopback,
        Finding::DnsTokenDenied => Code::DnsToken,
        Finding::CompetingDialers { .. } | Finding::PreviousSecretInUse => {
            Code::PeeringSharedSecret
        }
        Finding::SharedCa { .. }
        | Finding::IndistinguishablePeers { .. }
        | Finding::UnidentifiablePeer => Code::PeeringSharedCa,
        Finding::QuotaExceeded { .. } => Code::PeeringQuotaExceeded,
        Finding::QuotaNearlyFull { .. } => Code::PeeringQuotaNearlyFull,
        Finding::QuotaThrottled { .. } => Code::PeeringThrottled,
        Finding::Other => Code::PeeringUnrecognized,
    }
}
