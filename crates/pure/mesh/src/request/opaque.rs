//! Other protocols on the connections of a service that is declared as HTTP.
//!
//! `proxy-defaults` often declares HTTP for every service, databases included. The built-in proxy
//! therefore relays such a connection unchanged, unless a rule needs to see its requests.

use model::{
    Str,
    config_entry::{HeaderModifiers, HttpRouteMatch, RequestNormalization},
};

use crate::plan::{ClientCertHeader, FilterChain, Forwarding};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";
/// Length from which an unfinished request line counts as HTTP, in bytes.
const MAX_LINE_BYTES: usize = 8 * 1024;

/// The protocol of a connection, as far as the client's first bytes reveal it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// HTTP/2, or an HTTP/1.1 request for a path.
    Http,
    /// Includes HTTP/1.0, `CONNECT` and the other requests to a forward proxy.
    Other,
    Incomplete,
}

impl Opening {
    pub fn of_client(bytes: &[u8]) -> Self {
        if HTTP2_PREFACE.iter().zip(bytes).all(|(expected, byte)| expected == byte) {
            return if bytes.len() < HTTP2_PREFACE.len() { Self::Incomplete } else { Self::Http };
        }
        let bytes = bytes.get(..MAX_LINE_BYTES).unwrap_or(bytes);
        let is_method = |byte: &&u8| byte.is_ascii_uppercase() || b"-_".contains(byte);
        let method = bytes.iter().take_while(is_method).count();
        let rest = bytes.get(method..).unwrap_or_default();
        if method == 0 || !rest.iter().zip(b" /").all(|(byte, expected)| byte == expected) {
            return Self::Other;
        }
        match rest.split_inclusive(|byte| *byte == b'\n').next() {
            Some(line) if line.ends_with(b"\n") => {
                if line.trim_ascii_end().ends_with(b" HTTP/1.1") { Self::Http } else { Self::Other }
            }
            _ if bytes.len() == MAX_LINE_BYTES => Self::Http,
            _ => Self::Incomplete,
        }
    }

    /// Classifies the bytes of a server that did not wait for its client. An HTTP/2 server may send
    /// its `SETTINGS` frame at once.
    pub fn of_server(bytes: &[u8]) -> Self {
        match bytes {
            [0, 0, _, 4, 0, 0, 0, 0, 0, ..] => Self::Http,
            _ => Self::Other,
        }
    }
}

/// Returns the cluster to which an HTTP chain may relay other protocols, or `None` if its settings
/// need requests. The caller's intention must also allow the connection as a whole.
///
/// Timeouts, retries and hash policies protect nothing, so they do not count.
pub fn opaque_cluster(chain: &FilterChain) -> Option<&Str> {
    let Forwarding::Http(http) = &chain.forwarding else { return None };
    let [host] = &*http.virtual_hosts else { return None };
    let [route] = &*host.routes else { return None };
    let [only] = &*route.clusters else { return None };
    // A mesh gateway must never relay: the next proxy trusts its `x-forwarded-client-cert`.
    let may_pass_header = match http.client_cert_header {
        ClientCertHeader::Sanitize => chain.tls.is_none(),
        ClientCertHeader::AppendForward => chain.authorization.is_some(),
        ClientCertHeader::SanitizeSet => false,
    };
    let any_path = HttpRouteMatch { path_prefix: "/".into(), ..HttpRouteMatch::default() };
    let modifiers = [
        [&host.request_headers, &host.response_headers],
        [&route.request_headers, &route.response_headers],
        [&only.request_headers, &only.response_headers],
    ];
    let is_plain = may_pass_header
        && http.normalization.as_ref().is_none_or(|it| *it == RequestNormalization::default())
        && host.domains.iter().any(|domain| &**domain == "*")
        && [HttpRouteMatch::default(), any_path].contains(&route.matching)
        && route.prefix_rewrite.is_empty()
        && modifiers.as_flattened().iter().all(|it| **it == HeaderModifiers::default());
    is_plain.then_some(&only.cluster)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn only_requests_for_paths_open_http() {
        let long = format!("GET /{}", "a".repeat(MAX_LINE_BYTES));
        for (expected, starts) in [
            (Opening::Http, &["GET / HTTP/1.1\r\n", "M-SEARCH /a?b HTTP/1.1\nx", &long][..]),
            (Opening::Http, &["PRI * HTTP/2.0\r\n\r\nSM"]),
            (Opening::Incomplete, &["", "PRI *", "PING", "GET ", "GET / HTTP/1.1\r"]),
            (Opening::Other, &["\x16\x03\x01", "hello", "PING\r\n", "GET /key\r\n", "*1\r\n"]),
            (Opening::Other, &["CONNECT db:1", "GET http://a/", "OPTIONS * ", "GET / HTTP/1.0\n"]),
        ] {
            for start in starts {
                assert_eq!(Opening::of_client(start.as_bytes()), expected, "{start:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn verdict_is_independent_of_chunking(
            start in r"(GET|PRI \* HTTP/2\.0|x)( |/| HTTP/1\.1|\r|\n){0,6}",
            rest in vec(any::<u8>(), 0..8),
        ) {
            let bytes = [start.as_bytes(), &rest].concat();
            let whole = Opening::of_client(&bytes);
            for length in 0..bytes.len() {
                let early = Opening::of_client(&bytes[..length]);
                prop_assert!(early == whole || early == Opening::Incomplete);
            }
        }
    }
}
