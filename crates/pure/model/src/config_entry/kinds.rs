//! The kinds of config entries, one row each. What all kinds have in common follows from the rows.

use serde::{Deserialize, Serialize};
use syntax::decoder::{Fields, Problem};

use super::{
    ApiGateway, EntryTenancy, ExportedServices, FileSystemCertificate, HttpRoute, IngressGateway,
    InlineCertificate, InvalidEntry, JwtIssuer, Mesh, ProxyDefaults, ServiceDefaults,
    ServiceIntentions, ServiceResolver, ServiceRouter, ServiceSplitter, TcpRoute,
    TerminatingGateway,
};
use crate::{Indexed, Str, acl::Resource};

/// The settings of one kind of entries.
pub trait EntryKind: Sized {
    /// What `Kind` says in such an entry.
    const KIND: &'static str;

    /// The settings in `entry`, if it is of this kind.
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
        /// The kinds that this build stores.
        pub const KINDS: [&str; [$($kind),*].len()] = [$($kind),*];

        /// One entry. In JSON the first key is `Kind`, and `Hash` ([`Self::content_hash`]) stands
        /// before the indexes; msgpack has no `Hash`.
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
            /// Whether all namespaces of a partition share the entries of a kind: those are in its
            /// default namespace.
            pub fn is_shared_kind(kind: &str) -> bool {
                match kind {
                    $($kind => is_shared!($home),)*
                    _ => false,
                }
            }

            /// The resource to which a caller needs rights for entries of this kind. For a kind
            /// that nobody writes, it is the whole mesh.
            pub fn resource_of_kind(kind: &str) -> Resource {
                match kind {
                    $($kind => Resource::$resource,)*
                    _ => Resource::Mesh,
                }
            }

            /// The entry's kind.
            pub const fn kind(&self) -> &'static str {
                match self {
                    $(Self::$entry(_) => $kind,)*
                }
            }

            /// The entry's name, unique in its kind.
            pub const fn name(&self) -> &Str {
                match self {
                    $(Self::$entry(entry) => &entry.name,)*
                }
            }

            /// Where the entry lives; as read from a body, each part may be empty.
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

            /// Reads the fields of an entry of this kind; `None` if no row has it.
            pub(super) fn read(
                kind: &str,
                fields: &mut Fields<'_, '_>,
                more: &mut Vec<Problem>,
            ) -> Option<Self> {
                match kind {
                    $($kind => Some(Self::$entry($entry::read(fields, more))),)*
                    _ => None,
                }
            }

            /// What the entry's own kind fills in and checks.
            pub(super) fn normalise_kind(&mut self) -> Result<(), InvalidEntry> {
                match self {
                    $(Self::$entry(entry) => entry.normalise(),)*
                }
            }
        }
    };
}

// `of a partition`: all of its namespaces share the entries. `guarded as`: what a right to them is
// about. The type is in a file of its own, with `read` and `normalise`.
kinds! {
    /// Which requests from outside the mesh reach a gateway to which routes are bound.
    "api-gateway": ApiGateway of a namespace, guarded as Mesh,
    /// Which services which peers may see.
    "exported-services": ExportedServices of a partition, guarded as Mesh,
    /// Where a gateway finds a certificate.
    "file-system-certificate": FileSystemCertificate of a namespace, guarded as Mesh,
    /// Which services answer HTTP requests to a gateway.
    "http-route": HttpRoute of a namespace, guarded as Mesh,
    /// Which services a gateway shows to callers from outside the mesh.
    "ingress-gateway": IngressGateway of a namespace, guarded as Mesh,
    /// A certificate for a gateway.
    "inline-certificate": InlineCertificate of a namespace, guarded as Mesh,
    /// Who issues the tokens that intentions ask for.
    "jwt-provider": JwtIssuer of a partition, guarded as Mesh,
    /// Settings of the whole mesh.
    "mesh": Mesh of a partition, guarded as Mesh,
    /// Defaults of all proxies.
    "proxy-defaults": ProxyDefaults of a partition, guarded as Mesh,
    /// Defaults of a service.
    "service-defaults": ServiceDefaults of a namespace, guarded as Service,
    /// Who may call a service.
    "service-intentions": ServiceIntentions of a namespace, guarded as Intention,
    /// Which instances stand for a service.
    "service-resolver": ServiceResolver of a namespace, guarded as Service,
    /// Which requests to a service go elsewhere.
    "service-router": ServiceRouter of a namespace, guarded as Service,
    /// How the calls of a service are shared out.
    "service-splitter": ServiceSplitter of a namespace, guarded as Service,
    /// Which service answers connections to a gateway.
    "tcp-route": TcpRoute of a namespace, guarded as Mesh,
    /// Which services outside the mesh a gateway calls.
    "terminating-gateway": TerminatingGateway of a namespace, guarded as Mesh,
}
