//! The `X-Consul-Caller` header, in which a sidecar names the caller to its application.
//!
//! The application trusts the header, so the caller must have no way to supply one. Its copies are
//! removed from the head and the trailers, and no route may edit the header. A connection leaves
//! the proxy's parser only as a WebSocket, which carries no further requests.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{CONNECTION, TRAILER, UPGRADE},
};
use model::{FullName, PeerName, intention::Caller, mesh::caller_header::NAME};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::trust::Trust;

/// Includes `/` and `:`, so that no part of a name can imitate another part.
const PART_ENCODE_SET: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Returns the header's value for the verified identity `uri`, or `None` if that identity could
/// belong to more than one cluster or peering.
pub(super) fn caller_name(trust: &Trust, uri: &str) -> Option<HeaderValue> {
    let callers = trust.callers(uri).ok()?;
    let [Caller { peer, service }] = &*callers else { return None };
    if trust.ambiguous_callers.contains(peer) || peer.is_local() && has_local_twin(trust) {
        return None;
    }
    let parts: [&str; 4] =
        [peer, &service.tenancy.partition, &service.tenancy.namespace, &service.name];
    let encoded = parts.map(|part| utf8_percent_encode(part, PART_ENCODE_SET).to_string());
    let [peer, partition, namespace, name] = encoded.each_ref().map(String::as_str);
    HeaderValue::try_from(FullName { peer, partition, namespace, name }.short().to_string()).ok()
}

/// Returns `true` if a peer's certificates may have the local trust domain and datacenter.
fn has_local_twin(trust: &Trust) -> bool {
    let shares_ca = |peer: &PeerName| match trust.peers.get(peer) {
        Some(bundle) => bundle.trust_domain.eq_ignore_ascii_case(&trust.local.trust_domain),
        // A peer without an export has no bundle here, so it may be the one that has the local CA.
        None => trust.datacenters.contains_key(&PeerName::local()),
    };
    let shares_datacenter = |peer: &PeerName| {
        trust.datacenters.get(peer).is_none_or(|it| it.is_empty() || trust.has_datacenter("", it))
    };
    let mut peers = trust.peers.keys().chain(trust.datacenters.keys());
    peers.any(|peer| !peer.is_local() && shares_ca(peer) && shares_datacenter(peer))
}

/// Returns `true` if an application could read the field `name` as the header. Servers that follow
/// CGI fold its case, and replace `-`, `.` or all punctuation with `_`.
pub(super) fn is_caller_header(name: &[u8]) -> bool {
    let letters = name.iter().filter(|byte| byte.is_ascii_alphanumeric());
    letters.map(u8::to_ascii_lowercase).eq(NAME.bytes().filter(u8::is_ascii_alphanumeric))
}

/// Removes every spelling of the header from a request's headers or trailers.
pub fn remove_caller_header(fields: &mut HeaderMap) {
    let copies = fields.keys().filter(|name| is_caller_header(name.as_str().as_bytes()));
    for name in copies.cloned().collect::<Vec<_>>() {
        fields.remove(name);
    }
}

/// Makes `caller` the only value of the header in a [sanitized](super::sanitize) request, and drops
/// the request's wish to upgrade to anything but WebSocket.
pub fn replace_caller_header(headers: &mut HeaderMap, caller: Option<HeaderValue>) {
    const HEADER: HeaderName = HeaderName::from_static(NAME);
    remove_caller_header(headers);
    remove_from_trailer_declaration(headers);
    if headers.get(UPGRADE).is_some_and(|it| !it.as_bytes().eq_ignore_ascii_case(b"websocket")) {
        headers.remove(UPGRADE);
        headers.remove(CONNECTION);
    }
    if let Some(caller) = caller {
        headers.insert(HEADER, caller);
    }
}

fn remove_from_trailer_declaration(headers: &mut HeaderMap) {
    let values = headers.get_all(TRAILER).into_iter().map(HeaderValue::as_bytes);
    let names = values.flat_map(|value| value.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii);
    let (copies, others): (Vec<&[u8]>, Vec<&[u8]>) = names.partition(|it| is_caller_header(it));
    if copies.is_empty() {
        return;
    }
    match HeaderValue::try_from(others.join(&b',')).ok().filter(|value| !value.is_empty()) {
        Some(value) => headers.insert(TRAILER, value),
        None => headers.remove(TRAILER),
    };
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::{connect::ServiceId, peering::TrustBundle};
    use percent_encoding::percent_decode_str;
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::{identity::service_uri, request::RequestSpec};

    /// Returns the trust of the cluster `home`, with each peer's name and trust domain.
    fn trust(peers: &[(&str, &str)], datacenters: &[(&str, &str)]) -> Trust {
        let bundle = |peer: &str, domain: &str| {
            Arc::new(TrustBundle {
                trust_domain: domain.into(),
                peer_name: peer.into(),
                root_pems: vec![domain.to_owned()],
                ..TrustBundle::default()
            })
        };
        Trust {
            local: bundle("", "home"),
            peers: peers.iter().map(|&(peer, it)| (peer.into(), bundle(peer, it))).collect(),
            callers: peers.iter().map(|&(peer, _)| peer.into()).collect(),
            datacenters: datacenters.iter().map(|&(peer, it)| (peer.into(), it.into())).collect(),
            ..Trust::default()
        }
    }

    fn name(trust: &Trust, id: &str) -> Option<String> {
        Some(caller_name(trust, &format!("spiffe://{id}"))?.to_str().unwrap().to_owned())
    }

    fn replaced(fields: &[(&str, &str)]) -> HeaderMap {
        let headers = fields.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let mut head = RequestSpec { headers, ..RequestSpec::default() }.to_head().unwrap();
        replace_caller_header(&mut head.headers, Some(HeaderValue::from_static("web")));
        head.headers
    }

    #[test]
    fn name_has_the_form_of_the_cli() {
        let trust = trust(&[("acme", "a")], &[]);
        for (id, expected) in [
            ("home/ns/default/dc/dc1/svc/web", Some("web")),
            ("home/ns/team/dc/dc1/svc/web", Some("team/web")),
            ("home/ap/eu/ns/default/dc/dc1/svc/web", Some("eu/default/web")),
            ("a/ns/default/dc/dc1/svc/web", Some("peer:acme/web")),
            ("a/ns/team/dc/dc1/svc/web", Some("peer:acme/team/web")),
            ("home/ns/peer:acme/dc/dc1/svc/web", Some("peer%3Aacme/web")),
            ("a/ns/default/dc/dc1/svc/team%2Fweb%0D%0A", Some("peer:acme/team%2Fweb%0D%0A")),
            ("other/ns/default/dc/dc1/svc/web", None),
            ("home/gateway/mesh/dc/dc1", None),
        ] {
            assert_eq!(name(&trust, id).as_deref(), expected, "{id}");
        }
    }

    #[test]
    fn clusters_with_one_ca_are_named_only_if_their_datacenters_differ() {
        let twins = [("acme", "a"), ("clone", "a")];
        let remote = |datacenters| name(&trust(&twins, datacenters), "a/ns/default/dc/dc1/svc/web");
        assert_eq!(remote(&[]), None);
        assert_eq!(remote(&[("acme", "dc1"), ("clone", "dc2")]).as_deref(), Some("peer:acme/web"));

        let alone = Trust { ambiguous_callers: ["acme".into()].into(), ..trust(&twins[..1], &[]) };
        assert_eq!(name(&alone, "a/ns/default/dc/dc1/svc/web"), None);

        let exported: &[(&str, &str)] = &[("clone", "home")];
        for (peers, datacenter, expected) in [
            (exported, "dc2", Some("web")),
            (exported, "dc1", None),
            (exported, "", None),
            (&[], "dc2", Some("web")),
            (&[], "dc1", None),
            (&[("clone", "a")], "dc1", Some("web")),
        ] {
            let trust = trust(peers, &[("", "dc1"), ("clone", datacenter)]);
            let local = name(&trust, "home/ns/default/dc/dc1/svc/web");
            assert_eq!(local.as_deref(), expected, "{peers:?} {datacenter}");
        }
    }

    #[test]
    fn only_a_websocket_upgrade_remains() {
        for (protocol, remains) in
            [("WebSocket", true), ("SPDY/3.1", false), ("websocket, tcp", false), ("h2c", false)]
        {
            let headers = replaced(&[("connection", "upgrade"), ("upgrade", protocol)]);
            assert_eq!([UPGRADE, CONNECTION].map(|it| headers.contains_key(it)), [remains; 2]);
        }
    }

    proptest! {
        #[test]
        fn name_decodes_to_exactly_its_identity(
            is_local in any::<bool>(),
            namespace in "default|(peer:|default|[a/%:]|\\PC){1,3}",
            service in "(peer:|default|%2F|[a/%:,\r\n ]|\\PC){1,4}",
        ) {
            let id = ServiceId {
                host: if is_local { "home" } else { "a" }.into(),
                partition: "default".into(),
                namespace: namespace.as_str().into(),
                datacenter: "dc1".into(),
                name: service.as_str().into(),
            };
            let value = caller_name(&trust(&[("acme", "a")], &[]), &service_uri(&id)).unwrap();
            let text = value.to_str().unwrap();
            prop_assert!(!text.contains([',', ' ']));
            let parsed = FullName::parse(text).unwrap().or_tenancy("default", "default");
            let parts = [parsed.peer, parsed.partition, parsed.namespace, parsed.name];
            prop_assert_eq!(
                parts.map(|part| percent_decode_str(part).decode_utf8().unwrap().into_owned()),
                [if is_local { "" } else { "acme" }, "default", &*namespace, &*service]
            );
        }

        #[test]
        fn no_spelling_survives_and_other_fields_do(
            copies in vec("[xX][-_.~!*+|](consul|CONSUL)[-_.~!*+|][cC]aller", 1..4),
            is_hop_by_hop in any::<bool>(),
        ) {
            let declared = format!("x-sum, {}", copies.join(" ,"));
            let mut fields = vec![("x-consul-caller-id", "1"), ("trailer", &*declared)];
            fields.extend(copies.iter().map(|name| (name.as_str(), "admin")));
            fields.extend(is_hop_by_hop.then_some(("connection", NAME)));
            let headers = replaced(&fields);
            prop_assert!(headers.values().all(|value| value != "admin"));
            for (name, value) in [(NAME, "web"), ("x-consul-caller-id", "1"), ("trailer", "x-sum")] {
                prop_assert_eq!(headers.get_all(name).iter().collect::<Vec<_>>(), [value]);
            }
        }
    }
}
