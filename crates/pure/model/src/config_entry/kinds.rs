//! The table of config entry kinds, from which [`ConfigEntry`] and its common methods are
//! generated.

use serde::{Deserialize, Serialize};
use syntax::decoder::{Fields, Problem};

use super::{
    ApiGateway, EntryTenancy, ExportedServices, FileSystemCertificate, HttpRoute, IngressGateway,
    InlineCertificate, InvalidEntry, JwtIssuer, Mesh, ProxyDefaults, SamenessGroup,
    ServiceDefaults, ServiceIntentions, ServiceResolver, ServiceRouter, ServiceSplitter, TcpRoute,
    TerminatingGateway,
};
use crate::{Indexed, Str, acl::Resource};

/// Implemented by the type of each config entry kind.
pub trait EntryKind: Sized {
    /// Value of `Kind` for this type.
    const KIND: &'static str;

    /// Downcasts `entry`, returning `None` if it is of another kind.
    fn of(entry: &ConfigEntry) -> Option<&Self>;
}

macro_rules! is_shared {
    (partition) => {
        true
    };
    (namespace) => {
        false
    };
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:literal: $entry:ident of a $home:ident, guarded as $resource:ident,)*) => {
        /// Names of all supported config entry kinds.
        pub const KINDS: [&str; [$($kind),*].len()] = [$($kind),*];

        /// A config entry of any kind. In JSON, `Kind` comes first and `Hash`
        /// ([`Self::content_hash`]) precedes the indexes; MessagePack omits `Hash`.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(remote = "Self", tag = "Kind")]
        pub enum ConfigEntry {
            $($(#[$doc])* #[serde(rename = $kind)] $entry($entry),)*
        }

        $(impl EntryKind for $entry {
            const KIND: &'static str = $kind;

            fn of(entry: &ConfigEntry) -> Option<&Self> {
                match entry {
                    ConfigEntry::$entry(entry) => Some(entry),
                    _ => None,
                }
            }
        })*

        impl Indexed for ConfigEntry {
            fn indexes(&self) -> (u64, u64) {
                match self {
                    $(Self::$entry(entry) => (entry.create_index, entry.modify_index),)*
                }
            }

            fn set_indexes(&mut self, create: u64, modify: u64) {
                let (create_index, modify_index) = match self {
                    $(Self::$entry(entry) => (&mut entry.create_index, &mut entry.modify_index),)*
                };
                (*create_index, *modify_index) = (create, modify);
            }
        }

        impl ConfigEntry {
            /// Returns `true` if entries of `kind` are partition-wide. Such entries are stored in
            /// the partition's default namespace.
            pub fn is_shared_kind(kind: &str) -> bool {
                match kind {
                    $($kind => is_shared!($home),)*
                    _ => false,
                }
            }

            /// Returns the ACL resource that guards entries of `kind`. Unwritable and unknown kinds
            /// map to `mesh`.
            pub fn resource_of_kind(kind: &str) -> Resource {
                match kind {
                    $($kind => Resource::$resource,)*
                    _ => Resource::Mesh,
                }
            }

            pub const fn kind(&self) -> &'static str {
                match self {
                    $(Self::$entry(_) => $kind,)*
                }
            }

            /// Returns the name, which is unique within the kind and namespace.
            pub const fn name(&self) -> &Str {
                match self {
                    $(Self::$entry(entry) => &entry.name,)*
                }
            }

            /// Returns the entry's tenancy. The partition and namespace may be empty directly after
            /// decoding.
            pub const fn tenancy(&self) -> &EntryTenancy {
                match self {
                    $(Self::$entry(entry) => &entry.tenancy,)*
                }
            }

            pub(super) const fn tenancy_mut(&mut self) -> &mut EntryTenancy {
                match self {
                    $(Self::$entry(entry) => &mut entry.tenancy,)*
                }
            }

            /// Decodes an entry of the given `kind`. Returns `None` if the kind is not supported.
            pub(super) fn read(
                kind: &str,
                fields: &mut Fields<'_, '_>,
                problems: &mut Vec<Problem>,
            ) -> Option<Self> {
                match kind {
                    $($kind => Some(Self::$entry($entry::read(fields, problems))),)*
                    _ => None,
                }
            }

            /// Applies the kind's defaults and validation.
            pub(super) fn normalize_kind(&mut self) -> Result<(), InvalidEntry> {
                match self {
                    $(Self::$entry(entry) => entry.normalize(),)*
                }
            }
        }
    };
}

// In this table, `of a partition` marks a partition-wide kind, and `guarded as` names the ACL
// resource that protects the kind. Each type defines `read` and `normalize` in its own module.
kinds! {
    /// Listeners of an API gateway.
    "api-gateway": ApiGateway of a namespace, guarded as Mesh,
    /// Services exported to peers and other partitions.
    "exported-services": ExportedServices of a partition, guarded as Mesh,
    /// A certificate on an API gateway's file system.
    "file-system-certificate": FileSystemCertificate of a namespace, guarded as Mesh,
    /// An HTTP route from an API gateway to services.
    "http-route": HttpRoute of a namespace, guarded as Mesh,
    /// Listeners and services of an ingress gateway.
    "ingress-gateway": IngressGateway of a namespace, guarded as Mesh,
    /// A certificate and private key for an API gateway.
    "inline-certificate": InlineCertificate of a namespace, guarded as Mesh,
    /// An issuer of the JWTs that intentions require.
    "jwt-provider": JwtIssuer of a partition, guarded as Mesh,
    /// Mesh-wide settings.
    "mesh": Mesh of a partition, guarded as Mesh,
    /// Defaults for all proxies.
    "proxy-defaults": ProxyDefaults of a partition, guarded as Mesh,
    /// Partitions and peers whose services are interchangeable.
    "sameness-group": SamenessGroup of a partition, guarded as Mesh,
    /// Defaults for one service.
    "service-defaults": ServiceDefaults of a namespace, guarded as Service,
    /// Intentions for one destination service.
    "service-intentions": ServiceIntentions of a namespace, guarded as Intention,
    /// Subsets, redirects and failover of a service.
    "service-resolver": ServiceResolver of a namespace, guarded as Service,
    /// L7 routes of a service.
    "service-router": ServiceRouter of a namespace, guarded as Service,
    /// Weighted traffic splits of a service.
    "service-splitter": ServiceSplitter of a namespace, guarded as Service,
    /// A TCP route from an API gateway to a service.
    "tcp-route": TcpRoute of a namespace, guarded as Mesh,
    /// External services behind a terminating gateway.
    "terminating-gateway": TerminatingGateway of a namespace, guarded as Mesh,
}
