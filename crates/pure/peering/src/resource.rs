//! The four resource types on the stream (docs/internals/peering-protocol.md, "Resources").

use wire::type_url;

/// Protobuf field number of `ExportedService.Nodes` and `ExportedServiceList.Services`.
pub(crate) const ENTRIES_FIELD: u32 = 1;

/// Type of a replicated resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// A service with its instances, or a synthetic proxy.
    ExportedService,
    /// The names of all exported services.
    ExportedServiceList,
    /// The CA roots.
    TrustBundle,
    /// The dial addresses of the cluster's servers.
    ServerAddresses,
}

impl Resource {
    /// Returns the type URL, used both as a frame's `ResourceURL` and as its payload type.
    pub const fn url(self) -> &'static str {
        match self {
            Self::ExportedService => type_url::EXPORTED_SERVICE,
            Self::ExportedServiceList => type_url::EXPORTED_SERVICE_LIST,
            Self::TrustBundle => type_url::TRUST_BUNDLE,
            Self::ServerAddresses => type_url::SERVER_ADDRESSES,
        }
    }

    /// Parses a type URL.
    pub fn from_url(url: &str) -> Option<Self> {
        [Self::ExportedService, Self::ExportedServiceList, Self::TrustBundle, Self::ServerAddresses]
            .into_iter()
            .find(|resource| resource.url() == url)
    }
}
