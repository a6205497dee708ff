//! The canonical form of a request's head, which is the same for HTTP/1 and HTTP/2.

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Uri, Version,
    header::{CONNECTION, CONTENT_TYPE, COOKIE, HOST, TE, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
    uri::{Authority, PathAndQuery},
};

use super::mask::{mask, unmask};

/// Maximum size of a request's target and headers, in bytes. Equal to Envoy's default.
pub const MAX_HEAD_BYTES: usize = 60 * 1024;
/// Maximum number of header fields. Equal to Envoy's default.
const MAX_HEADERS: usize = 100;

/// Headers whose repeated values Envoy joins with commas before any condition sees them.
const JOINED_HEADERS: &str = "accept accept-encoding access-control-request-headers \
    access-control-request-method access-control-request-private-network authentication \
    authorization cache-control content-encoding content-type grpc-accept-encoding grpc-timeout \
    if-match if-modified-since if-none-match if-range if-unmodified-since origin pragma referer \
    user-agent via x-client-trace-id x-forwarded-for x-forwarded-host x-forwarded-port \
    x-forwarded-proto x-request-id";

pub const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// Reason that a request is answered before intentions and routes see it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("{0}")]
    BadRequest(&'static str),
    /// The target of a `CONNECT` or `OPTIONS *` request, which no route can match.
    #[error("the request's target is not a path")]
    NoPath,
    #[error("the path contains escaped slashes, and is redirected to {}", unmask(.0.as_str()))]
    Redirect(PathAndQuery),
}

/// A request as a user describes it to the API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestSpec {
    /// Empty for `GET`.
    pub method: String,
    /// May include a query. Empty for `/`.
    pub path: String,
    pub headers: Vec<(String, String)>,
}

impl RequestSpec {
    /// Builds the request as it would leave the caller's sidecar.
    ///
    /// # Errors
    /// Returns a message for the user if the description is not a valid request.
    pub fn to_head(&self) -> Result<Parts, String> {
        let size = self.headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        if size + self.path.len() > MAX_HEAD_BYTES || self.headers.len() > MAX_HEADERS {
            return Err(format!(
                "a request has at most {MAX_HEADERS} headers, and {MAX_HEAD_BYTES} bytes of path \
                 and headers"
            ));
        }
        let (mut head, ()) = http::Request::new(()).into_parts();
        if !self.method.is_empty() {
            head.method = Method::from_bytes(self.method.to_ascii_uppercase().as_bytes())
                .map_err(|_| format!("invalid method {:?}; use one such as GET", self.method))?;
        }
        if !self.path.is_empty() {
            let path = PathAndQuery::try_from(mask(self.path.clone())).ok();
            head.uri =
                path.filter(|_| self.path.starts_with('/')).map(Uri::from).ok_or_else(|| {
                    format!("invalid path {:?}; start it with / and percent-encode it", self.path)
                })?;
        }
        for (name, value) in &self.headers {
            // The value may be a credential, so the message omits it.
            let invalid = || format!("invalid name or value of header {name:?}");
            let name = HeaderName::try_from(name.trim()).map_err(|_| invalid())?;
            head.headers.append(
                name,
                HeaderValue::from_bytes(value.trim().as_bytes()).map_err(|_| invalid())?,
            );
        }
        head.headers.entry(HOST).or_insert(HeaderValue::from_static("localhost"));
        sanitize(&mut head, false).map_err(|rejection| rejection.to_string())?;
        Ok(head)
    }
}

/// Brings a received request into canonical form: the target is a path, `Host` and
/// `x-forwarded-proto` are set, and only an upgrade's hop-by-hop headers and `TE: trailers` remain.
///
/// Hop-by-hop headers are removed before authorization, so that `Connection` cannot remove a header
/// that an intention has already matched.
///
/// # Errors
/// Fails if the request has no path, no unambiguous host, or an unknown transfer coding.
pub fn sanitize(head: &mut Parts, is_tls: bool) -> Result<(), Rejection> {
    if head.method == Method::CONNECT || !head.uri.path().starts_with('/') {
        return Err(Rejection::NoPath);
    }
    let headers = &mut head.headers;
    if has_unknown_coding(headers) {
        return Err(Rejection::BadRequest("the only supported transfer coding is chunked"));
    }

    // Remove all hop-by-hop headers, and then restore the ones that the next hop needs.
    let upgrade = upgrade_protocol(head.version, headers);
    let accepts_trailers = tokens(headers, &TE).any(|token| token.eq_ignore_ascii_case("trailers"));
    remove_hop_by_hop(headers);
    if let Some(protocol) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, protocol);
    }
    if accepts_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }

    // Join repeated headers as Envoy does, so that conditions see the same values in both proxies.
    if headers.len() > headers.keys_len() {
        for name in JOINED_HEADERS.split(' ') {
            join_values(headers, HeaderName::from_static(name), b",");
        }
    }
    if head.version == Version::HTTP_2 {
        join_values(headers, COOKIE, b"; ");
    }
    let is_https = head.uri.scheme_str().map_or(is_tls, |scheme| is_tls && scheme == "https");
    let scheme = HeaderValue::from_static(if is_https { "https" } else { "http" });
    headers.entry(FORWARDED_PROTO).or_insert(scheme);
    set_host(head)
}

/// Like [`sanitize`], for a request whose target is forwarded as it is, such as one to a forward
/// proxy. Returns that target, and leaves `/` in its place, so no rule may depend on the path.
///
/// # Errors
/// Fails if the request has no unambiguous host, or an unknown transfer coding.
pub fn sanitize_as_root(head: &mut Parts, is_tls: bool) -> Result<Uri, Rejection> {
    let target = std::mem::take(&mut head.uri);
    let host = target.authority().and_then(|it| it.as_str().rsplit('@').next()?.parse().ok());
    if let Some(host) = host {
        head.headers.insert(HOST, host);
    }
    let method = std::mem::take(&mut head.method);
    let result = sanitize(head, is_tls);
    head.method = method;
    result.map(|()| target)
}

/// Returns `true` if a message has a transfer coding besides one `chunked`, which the proxy could
/// neither decode nor announce to the next hop.
pub fn has_unknown_coding(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter().map(HeaderValue::as_bytes);
    codings.next().is_some_and(|coding| !coding.eq_ignore_ascii_case(b"chunked"))
        || codings.next().is_some()
}

/// Removes the headers that describe one connection, including those that `Connection` names.
pub fn remove_hop_by_hop(headers: &mut HeaderMap) {
    const FIXED: [HeaderName; 6] = [
        CONNECTION,
        TRANSFER_ENCODING,
        TE,
        UPGRADE,
        HeaderName::from_static("keep-alive"),
        HeaderName::from_static("proxy-connection"),
    ];
    let fixed = FIXED;
    if !headers.keys().any(|name| fixed.contains(name)) {
        return;
    }
    let is_removable = |token: &&str| {
        !["host", "content-length", "keep-alive", "close"]
            .iter()
            .any(|name| token.eq_ignore_ascii_case(name))
    };
    let named: Vec<HeaderName> = tokens(headers, &CONNECTION)
        .filter(is_removable)
        .filter_map(|token| token.parse().ok())
        .collect();
    for name in named.iter().chain(&fixed) {
        headers.remove(name);
    }
}

/// Returns `true` for the headers of a gRPC request, but not for gRPC-Web.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    matches!(content_type.strip_prefix(b"application/grpc"), Some([] | [b'+', ..]))
}

/// Replaces the values of a repeated header with one value.
fn join_values(headers: &mut HeaderMap, name: HeaderName, separator: &[u8]) {
    if headers.get_all(&name).iter().nth(1).is_some() {
        let values: Vec<&[u8]> = headers.get_all(&name).iter().map(HeaderValue::as_bytes).collect();
        if let Ok(joined) = HeaderValue::try_from(values.join(separator)) {
            headers.insert(name, joined);
        }
    }
}

/// Returns the protocol that a request asks to switch to. Switches to HTTP/2 and TLS are ignored,
/// because the requests inside them would bypass intentions.
fn upgrade_protocol(version: Version, headers: &HeaderMap) -> Option<HeaderValue> {
    let protocol = headers.get(UPGRADE)?;
    let carries_requests = |token: &str| {
        let token = token.to_ascii_lowercase();
        token.contains("h2c") || ["h2", "http/", "tls"].iter().any(|it| token.starts_with(it))
    };
    let is_upgrade = version == Version::HTTP_11
        && protocol.to_str().is_ok()
        && tokens(headers, &CONNECTION).any(|token| token.eq_ignore_ascii_case("upgrade"))
        && !tokens(headers, &UPGRADE).any(carries_requests);
    is_upgrade.then(|| protocol.clone())
}

/// Iterates over the elements of a comma-separated header.
fn tokens<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'h str> + use<'h> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Moves the target's authority, which takes precedence, into `Host`.
fn set_host(head: &mut Parts) -> Result<(), Rejection> {
    const INVALID: Rejection = Rejection::BadRequest("invalid Host header");
    if let Some(authority) = head.uri.authority() {
        let host = HeaderValue::from_bytes(authority.as_str().as_bytes()).map_err(|_| INVALID)?;
        head.headers.insert(HOST, host);
        let path = head.uri.path();
        let query = head.uri.query();
        head.uri = match head.uri.path_and_query() {
            Some(target) if target.as_str().starts_with('/') => target.clone().into(),
            _ => with_query(path.to_owned(), query)?.into(),
        };
    } else if head.version == Version::HTTP_10 {
        // HTTP/1.0 needs no host, but the request is forwarded as HTTP/1.1.
        head.headers.entry(HOST).or_insert(HeaderValue::from_static("localhost"));
    }
    let mut hosts = head.headers.get_all(HOST).iter();
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:~%".contains(byte);
    match (hosts.next().map(HeaderValue::as_bytes), hosts.next()) {
        (Some(host), None) if host.iter().all(is_plain) => Ok(()),
        (Some(host), None) if !host.contains(&b'@') && Authority::try_from(host).is_ok() => Ok(()),
        (Some(_), None) => Err(INVALID),
        _ => Err(Rejection::BadRequest("a request must have exactly one Host header")),
    }
}

/// Builds a request target.
pub(super) fn with_query(mut path: String, query: Option<&str>) -> Result<PathAndQuery, Rejection> {
    if let Some(query) = query {
        path.push('?');
        path.push_str(query);
    }
    PathAndQuery::try_from(mask(path)).map_err(|_| Rejection::BadRequest("invalid path"))
}

/// Builds a canonical request from lines such as `GET /path` and `name: value`.
#[cfg(test)]
pub(super) fn request(line: &str, headers: &[&str]) -> Parts {
    let (method, path) = line.split_once(' ').unwrap();
    let header = |line: &&str| line.split_once(':').map(|(n, v)| (n.into(), v.into())).unwrap();
    let headers = headers.iter().map(header).collect();
    RequestSpec { method: method.into(), path: path.into(), headers }.to_head().unwrap()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn received(
        version: Version,
        uri: &str,
        headers: &[(&str, &str)],
    ) -> Result<String, Rejection> {
        let builder = http::Request::builder().version(version).uri(uri);
        let builder = headers.iter().fold(builder, |builder, (n, v)| builder.header(*n, *v));
        let (mut head, ()) = builder.body(()).unwrap().into_parts();
        sanitize(&mut head, false)?;
        head.headers.remove(FORWARDED_PROTO);
        let mut lines: Vec<String> =
            head.headers.iter().map(|(n, v)| format!("{n}={}", v.to_str().unwrap())).collect();
        lines.sort();
        Ok(format!("{} {}", head.uri, lines.join(" ")))
    }

    #[test]
    fn authority_of_target_replaces_host() {
        for version in [Version::HTTP_11, Version::HTTP_2] {
            let head = received(version, "http://db/a?b", &[("host", "other")]);
            assert_eq!(head.unwrap(), "/a?b host=db");
        }
        assert_eq!(received(Version::HTTP_11, "http://db?b", &[]).unwrap(), "/?b host=db");
        assert_eq!(received(Version::HTTP_10, "/", &[]).unwrap(), "/ host=localhost");
    }

    #[test]
    fn rejects_ambiguous_host_and_missing_path() {
        for hosts in
            [&[][..], &[("host", "a"), ("host", "b")], &[("host", "a@b")], &[("host", "a/")]]
        {
            let result = received(Version::HTTP_11, "/", hosts);
            assert!(matches!(result, Err(Rejection::BadRequest(_))), "{hosts:?}");
        }
        assert_eq!(received(Version::HTTP_11, "*", &[("host", "a")]), Err(Rejection::NoPath));
    }

    #[test]
    fn removes_hop_by_hop_headers_but_not_host() {
        let headers = [
            ("host", "db"),
            ("connection", "X-Role, host"),
            ("x-role", "admin"),
            ("te", "gzip, trailers"),
            ("keep-alive", "timeout=5"),
            ("upgrade", "websocket"),
        ];
        assert_eq!(received(Version::HTTP_11, "/", &headers).unwrap(), "/ host=db te=trailers");
    }

    #[test]
    fn keeps_upgrades_unless_they_carry_requests() {
        let upgrade = |protocol| {
            let headers = [("host", "db"), ("connection", "Upgrade"), ("upgrade", protocol)];
            received(Version::HTTP_11, "/", &headers).unwrap()
        };
        assert_eq!(upgrade("SPDY/3.1"), "/ connection=upgrade host=db upgrade=SPDY/3.1");
        for protocol in ["h2c", "websocket, H2C", "websocket h2c", "TLS/1.2"] {
            assert_eq!(upgrade(protocol), "/ host=db");
        }
    }

    #[test]
    fn joins_http2_cookies() {
        let head = received(Version::HTTP_2, "http://db/", &[("cookie", "a=1"), ("cookie", "b=2")]);
        assert_eq!(head.unwrap(), "/ cookie=a=1; b=2 host=db");
    }

    proptest! {
        #[test]
        fn described_request_is_canonical_or_an_error(
            method in "[a-zA-Z ]{0,4}",
            path in "/?.{0,8}",
            headers in vec(("host|connection|upgrade|.{0,3}", "host|upgrade|.{0,4}"), 0..4),
        ) {
            if let Ok(head) = (RequestSpec { method, path, headers }).to_head() {
                prop_assert!(head.uri.path().starts_with('/') && head.uri.authority().is_none());
                prop_assert_eq!(head.headers.get_all(HOST).iter().count(), 1);
            }
        }
    }
}
