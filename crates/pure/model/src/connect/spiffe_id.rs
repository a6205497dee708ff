//! SPIFFE IDs: the URIs that identify the subjects of mesh certificates.

use percent_encoding::percent_decode_str;

use crate::{Str, tenancy::DEFAULT};

/// The identity in a certificate's URI SAN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SpiffeId {
    Service(ServiceId),
    MeshGateway(MeshGatewayId),
    /// An agent, or the trust domain itself.
    Other,
}

/// A service identity: `spiffe://HOST[/ap/PARTITION]/ns/NAMESPACE/dc/DATACENTER/svc/NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceId {
    /// The trust domain.
    pub host: Str,
    /// Partition name in lowercase, or `default` if the URI has no partition.
    pub partition: Str,
    pub namespace: Str,
    pub datacenter: Str,
    pub name: Str,
}

/// The identity that all mesh gateways of a partition share:
/// `spiffe://HOST[/ap/PARTITION]/gateway/mesh/dc/DATACENTER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshGatewayId {
    /// The trust domain.
    pub host: Str,
    /// Partition name in lowercase, or `default` if the URI has no partition.
    pub partition: Str,
    pub datacenter: Str,
}

impl MeshGatewayId {
    /// Returns the URI. Valid names of partitions and datacenters need no percent-encoding.
    pub fn uri(&self) -> String {
        let Self { host, partition, datacenter } = self;
        match &**partition {
            DEFAULT => format!("spiffe://{host}/gateway/mesh/dc/{datacenter}"),
            _ => format!("spiffe://{host}/ap/{partition}/gateway/mesh/dc/{datacenter}"),
        }
    }
}

impl SpiffeId {
    /// Parses a URI, returning `None` if it is not a mesh identity.
    pub fn parse(uri: &str) -> Option<Self> {
        let (scheme, rest) = uri.split_once("://")?;
        if !scheme.eq_ignore_ascii_case("spiffe") {
            return None;
        }
        let rest = rest.split(['?', '#']).next()?;
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if path.is_empty() {
            return host.find('.').filter(|dot| *dot > 0).map(|_| Self::Other);
        }
        let parts: Vec<String> =
            path.split('/').skip(1).map(percent_decode).collect::<Option<_>>()?;
        if parts.iter().any(String::is_empty) {
            return None;
        }
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let (partition, parts) = match *parts {
            ["ap", partition, ref parts @ ..] => (Some(partition), parts),
            ref parts => (None, parts),
        };
        match *parts {
            ["ns", namespace, "dc", datacenter, "svc", name] => Some(Self::Service(ServiceId {
                host: host.into(),
                partition: partition.unwrap_or(DEFAULT).to_lowercase().into(),
                namespace: namespace.into(),
                datacenter: datacenter.into(),
                name: name.into(),
            })),
            ["gateway", "mesh", "dc", datacenter] => Some(Self::MeshGateway(MeshGatewayId {
                host: host.into(),
                partition: partition.unwrap_or(DEFAULT).to_lowercase().into(),
                datacenter: datacenter.into(),
            })),
            ["agent", "client", "dc", _, "id", _] => Some(Self::Other),
            ["agent", "server", "dc", _] if partition.is_none() => Some(Self::Other),
            _ => None,
        }
    }
}

/// Percent-decodes one path segment.
fn percent_decode(part: &str) -> Option<String> {
    // `percent_decode_str` passes malformed escapes through; Consul rejects them.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !part.split('%').skip(1).all(is_escape) {
        return None;
    }
    Some(percent_decode_str(part).decode_utf8().ok()?.into_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_service_parts(uri: &str) -> Option<(String, String, String)> {
        match SpiffeId::parse(uri)? {
            SpiffeId::Service(id) => {
                Some((id.partition.to_string(), id.namespace.to_string(), id.name.to_string()))
            }
            SpiffeId::MeshGateway(_) | SpiffeId::Other => None,
        }
    }

    fn service_parts(
        partition: &str,
        namespace: &str,
        name: &str,
    ) -> Option<(String, String, String)> {
        Some((partition.to_owned(), namespace.to_owned(), name.to_owned()))
    }

    #[test]
    fn parses_service_ids_with_tenancy() {
        let uri = "spiffe://1.consul/ns/default/dc/dc1/svc/web";
        assert_eq!(parse_service_parts(uri), service_parts("default", "default", "web"));
        let uri = "spiffe://1.consul/ap/Team/ns/a/dc/dc1/svc/w%2Fb";
        assert_eq!(parse_service_parts(uri), service_parts("team", "a", "w/b"));
    }

    #[test]
    fn mesh_gateway_ids_round_trip() {
        for (partition, uri) in [
            ("default", "spiffe://1.consul/gateway/mesh/dc/dc1"),
            ("a", "spiffe://1.consul/ap/a/gateway/mesh/dc/dc1"),
        ] {
            let [host, partition, datacenter] = ["1.consul", partition, "dc1"].map(Str::from);
            let id = MeshGatewayId { host, partition, datacenter };
            assert_eq!(id.uri(), uri);
            assert_eq!(SpiffeId::parse(uri), Some(SpiffeId::MeshGateway(id)));
        }
    }

    #[test]
    fn accepts_other_identities_and_rejects_invalid_uris() {
        for uri in [
            "spiffe://1.consul",
            "spiffe://1.consul/agent/server/dc/dc1",
            "spiffe://1.consul/agent/client/dc/dc1/id/7",
        ] {
            assert_eq!(SpiffeId::parse(uri), Some(SpiffeId::Other), "{uri}");
        }
        for uri in [
            "",
            "https://1.consul/ns/default/dc/dc1/svc/web",
            "spiffe://consul",
            "spiffe://1.consul/ns/default/dc/dc1/svc/",
            "spiffe://1.consul/ns/default/dc/dc1/svc/web/more",
            "spiffe://1.consul/ns/default/dc/dc1/svc/%zz",
        ] {
            assert_eq!(SpiffeId::parse(uri), None, "{uri}");
        }
    }

    proptest! {
        #[test]
        fn parse_never_panics(tail in ".*") {
            let _ = SpiffeId::parse(&tail);
            let _ = SpiffeId::parse(&format!("spiffe://{tail}"));
        }
    }
}
