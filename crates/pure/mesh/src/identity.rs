//! Service identities: SPIFFE URIs in certificates and SNI names in TLS handshakes.

use std::fmt::Write;

use model::tenancy::DEFAULT;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

pub use model::connect::{ServiceId, SpiffeId, service_sni, trust_domain};

/// Returns the URI in a service's certificate:
/// `spiffe://HOST[/ap/PARTITION]/ns/NAMESPACE/dc/DATACENTER/svc/NAME`. The inverse of
/// [`SpiffeId::parse`].
pub fn service_uri(id: &ServiceId) -> String {
    let ServiceId { host, partition, namespace, datacenter, name } = id;
    let mut uri = format!("spiffe://{host}");
    if &**partition != DEFAULT {
        push_segment(&mut uri, "ap", partition);
    }
    push_segment(&mut uri, "ns", namespace);
    push_segment(&mut uri, "dc", datacenter);
    push_segment(&mut uri, "svc", name);
    uri
}

/// Appends `/KIND/NAME`, percent-encoding the name as Consul does.
fn push_segment(uri: &mut String, kind: &str, name: &str) {
    const SEGMENT_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b'~')
        .remove(b'$')
        .remove(b'&')
        .remove(b'+')
        .remove(b',')
        .remove(b':')
        .remove(b';')
        .remove(b'=')
        .remove(b'@');
    // Writing to a String cannot fail.
    let _ = write!(uri, "/{kind}/{}", utf8_percent_encode(name, SEGMENT_ENCODE_SET));
}

#[cfg(test)]
mod tests {
    use model::{Tenancy, connect::peered_sni};
    use proptest::prelude::*;

    use super::*;

    fn id(partition: &str, namespace: &str, name: &str) -> ServiceId {
        ServiceId {
            host: "1.consul".into(),
            partition: partition.into(),
            namespace: namespace.into(),
            datacenter: "dc1".into(),
            name: name.into(),
        }
    }

    #[test]
    fn uris_and_sni_match_consul() {
        let web = id("default", "default", "web");
        assert_eq!(service_uri(&web), "spiffe://1.consul/ns/default/dc/dc1/svc/web");
        assert_eq!(service_sni(&web), "web.default.dc1.internal.1.consul");
        let web = id("team", "a", "web");
        assert_eq!(service_uri(&web), "spiffe://1.consul/ap/team/ns/a/dc/dc1/svc/web");
        assert_eq!(service_sni(&web), "web.a.team.dc1.internal-v1.1.consul");
        let name = peered_sni("web", &Tenancy::default(), "east", "1.consul");
        assert_eq!(name, "web.default.default.east.external.1.consul");
    }

    proptest! {
        #[test]
        fn service_uri_round_trips(name in ".{1,20}", namespace in "[a-z]{1,5}") {
            let id = id("team", &namespace, &name);
            let uri = service_uri(&id);
            prop_assert!(uri.is_ascii());
            prop_assert_eq!(SpiffeId::parse(&uri), Some(SpiffeId::Service(id)));
        }
    }
}
