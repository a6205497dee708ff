//! Encoded xDS resources, by type and name.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    num::NonZeroU64,
};

use model::Str;
use sha2::{Digest, Sha256};

use crate::proto::{self, Bytes, Message};

/// The types of resource, in dependency order. Secrets and clusters precede the resources that name
/// them. Endpoints, routes and extensions follow the resources that make Envoy request them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceType {
    Secret,
    Cluster,
    Endpoints,
    Listener,
    Route,
    Extension,
}

impl ResourceType {
    pub const ALL: [Self; 6] = [
        Self::Secret,
        Self::Cluster,
        Self::Endpoints,
        Self::Listener,
        Self::Route,
        Self::Extension,
    ];

    pub const fn type_url(self) -> &'static str {
        match self {
            Self::Secret => "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
            Self::Cluster => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Self::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Self::Listener => "type.googleapis.com/envoy.config.listener.v3.Listener",
            Self::Route => "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
            Self::Extension => "type.googleapis.com/envoy.config.core.v3.TypedExtensionConfig",
        }
    }

    pub fn from_type_url(url: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.type_url() == url)
    }

    /// Returns the type of [`Resource::children`].
    pub const fn child(self) -> Option<Self> {
        match self {
            Self::Cluster => Some(Self::Endpoints),
            Self::Listener => Some(Self::Route),
            _ => None,
        }
    }
}

/// The version of a resource, which Envoy reports when it reconnects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The first 128 bits of the SHA-256 hash of the resource, which is the same on every agent.
    pub(crate) hash: [u8; 16],
    /// For intentions, the ID of the last change that took access from a caller.
    pub(crate) revocation: Option<NonZeroU64>,
}

impl Version {
    pub fn of(encoded: &[u8]) -> Self {
        let mut hash = [0; 16];
        hash.iter_mut().zip(Sha256::digest(encoded)).for_each(|(to, from)| *to = from);
        Self { hash, revocation: None }
    }

    /// Parses the output of `Display`. Returns `None` for a version from another control plane.
    pub fn parse(text: &str) -> Option<Self> {
        let (hash, revocation) = match text.split_once('-') {
            Some((hash, id)) => (hash, Some(NonZeroU64::new(u64::from_str_radix(id, 16).ok()?)?)),
            None => (text, None),
        };
        let number = u128::from_str_radix(hash, 16).ok().filter(|_| hash.len() == 32)?;
        Some(Self { hash: number.to_be_bytes(), revocation })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.hash))?;
        self.revocation.map_or(Ok(()), |id| write!(f, "-{id:x}"))
    }
}

/// One encoded resource. `Debug` omits the content, which may be a private key.
#[derive(Clone, PartialEq, Eq)]
pub struct Resource {
    pub name: Str,
    pub version: Version,
    pub encoded: Bytes,
    /// The endpoints of a cluster, or the routes of a listener. Envoy waits for them again after
    /// each change of this resource, without requesting them.
    pub children: Vec<Str>,
    /// Set for a cluster that fails over between other clusters. Envoy activates it at once, even
    /// if those still wait for their endpoints.
    pub is_aggregate: bool,
    /// The version to send if Envoy rejects this one. It may have a fallback of its own.
    pub fallback: Option<Box<(Fallback, Self)>>,
}

/// The kinds of replacement for a resource with settings that only Envoy can validate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    /// Has only the protective extensions, and serves calls.
    WithoutOptional,
    /// Sends the header values literally whose variables an older Envoy lacks, and serves calls.
    LiteralHeaders,
    /// Serves no calls.
    Closed,
}

impl Resource {
    pub fn new(name: Str, message: &impl Message, children: Vec<Str>) -> Self {
        Self::from_encoded(name, message.encode_to_vec().into(), children)
    }

    pub(crate) fn from_encoded(name: Str, encoded: Bytes, children: Vec<Str>) -> Self {
        let version = Version::of(&encoded);
        Self { name, version, encoded, children, is_aggregate: false, fallback: None }
    }

    /// Sets the fallback. The version covers it, so that a change of only the fallback is sent.
    pub(crate) fn with_fallback(self, kind: Fallback, fallback: Self) -> Self {
        let version = Version::of(&[self.version.hash, fallback.version.hash].concat());
        Self { version, fallback: Some(Box::new((kind, fallback))), ..self }
    }

    /// Returns the resource as an element of a response, which shares the encoded bytes.
    pub fn to_proto(&self, kind: ResourceType) -> proto::Resource {
        let any = proto::Any { type_url: kind.type_url().into(), value: self.encoded.clone() };
        proto::Resource {
            name: self.name.to_string(),
            version: self.version.to_string(),
            resource: Some(any),
        }
    }
}

impl fmt::Debug for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Resource({}, {})", self.name, self.version)
    }
}

/// The resources that were added, changed or removed. A removed one is absent from [`Resources`].
pub type Changes = BTreeSet<(ResourceType, Str)>;

/// The resources of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources([BTreeMap<Str, Resource>; ResourceType::ALL.len()]);

impl Resources {
    /// Returns the resources of one type, by name.
    pub const fn of(&self, kind: ResourceType) -> &BTreeMap<Str, Resource> {
        &self.0[kind as usize]
    }

    pub fn get(&self, kind: ResourceType, name: &str) -> Option<&Resource> {
        self.of(kind).get(name)
    }

    pub(crate) fn get_mut(&mut self, kind: ResourceType, name: &str) -> Option<&mut Resource> {
        self.0[kind as usize].get_mut(name)
    }

    /// Adds or replaces a resource. Returns `false` if the same version was present.
    pub fn insert(&mut self, kind: ResourceType, resource: Resource) -> bool {
        if self.get(kind, &resource.name).is_some_and(|old| old.version == resource.version) {
            return false;
        }
        self.0[kind as usize].insert(resource.name.clone(), resource);
        true
    }

    /// Returns `false` if the resource was absent.
    pub fn remove(&mut self, kind: ResourceType, name: &str) -> bool {
        self.0[kind as usize].remove(name).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_round_trip_and_foreign_ones_are_rejected() {
        let version = Version::of(b"abc");
        assert_eq!(version.to_string(), "ba7816bf8f01cfea414140de5dae2223");
        assert_eq!(Version::parse(&version.to_string()), Some(version));
        let revoked = Version { revocation: NonZeroU64::new(u64::MAX), ..version };
        assert_eq!(Version::parse(&revoked.to_string()), Some(revoked));
        assert_eq!(Version::parse(&format!("{version}-")), None);
        assert_eq!(Version::parse("1"), None);
        assert_eq!(Version::parse(&"a".repeat(64)), None);
    }
}
