//! Protection against cross-site request forgery. Only browsers send origin headers, so other
//! clients are unaffected.

use http::{
    HeaderName, Method,
    header::{HOST, ORIGIN},
    request::Parts,
    uri::Authority,
};

use crate::error::HttpError;

/// The Fetch Metadata header that classifies a request's initiator. Browsers send it only to HTTPS
/// and loopback addresses.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// The header that carries the original host if a reverse proxy replaces `Host`. A cross-origin
/// page cannot forge this header: setting it triggers a CORS preflight request, and the preflight
/// fails.
const FORWARDED_HOST: &str = "x-forwarded-host";

/// Rejects state-changing requests that originate from another site.
pub(crate) fn reject_cross_site_writes(request: &Parts) -> Result<(), HttpError> {
    if matches!(request.method, Method::GET | Method::HEAD | Method::OPTIONS)
        || !is_cross_site(request)
    {
        return Ok(());
    }
    Err(HttpError::new(
        http::StatusCode::FORBIDDEN,
        "cross-site request rejected; to allow it, set Access-Control-Allow-Origin in http_config.response_headers; a reverse proxy must preserve Host or set X-Forwarded-Host",
    ))
}

fn is_cross_site(request: &Parts) -> bool {
    if let Some(site) = request.headers.get(SEC_FETCH_SITE) {
        return site == "cross-site";
    }
    let Some(origin) = request.headers.get(ORIGIN) else { return false };
    // Sandboxed frames, files and redirects between sites have the origin `null`.
    let Some((scheme, origin)) = origin.to_str().ok().and_then(|it| it.split_once("://")) else {
        return true;
    };
    let default_port = if scheme == "https" { ":443" } else { ":80" };
    let header = |name: &str| request.headers.get(name)?.to_str().ok()?.split(',').next();
    let hosts = [
        request.uri.authority().map(Authority::as_str),
        header(HOST.as_str()),
        header(FORWARDED_HOST),
    ];
    let is_origin = |host: &str| {
        let [host, origin] = [host, origin].map(|it| it.strip_suffix(default_port).unwrap_or(it));
        host.eq_ignore_ascii_case(origin)
    };
    !hosts.into_iter().flatten().any(is_origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_rejected(method: &str, uri: &str, headers: &[(&str, &str)]) -> bool {
        let mut request = http::Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        reject_cross_site_writes(&request.body(()).unwrap().into_parts().0).is_err()
    }

    #[test]
    fn rejects_only_cross_site_writes() {
        assert!(is_rejected("POST", "/", &[("sec-fetch-site", "cross-site")]));
        assert!(is_rejected("PUT", "/", &[("sec-fetch-site", "cross-site")]));
        assert!(
            !is_rejected("GET", "/", &[("sec-fetch-site", "cross-site")]),
            "links from other sites must work"
        );
        assert!(!is_rejected(
            "POST",
            "/",
            &[("sec-fetch-site", "same-origin"), ("origin", "https://proxy")]
        ));
        assert!(!is_rejected("POST", "/", &[]), "non-browser clients send no origin");
    }

    #[test]
    fn origin_must_match_host_without_fetch_metadata() {
        for (origin, host, expected) in [
            ("http://10.9.0.1:8500", "10.9.0.1:8500", false),
            ("http://consul.example", "Consul.Example:80", false),
            ("http://[fd00::1]:8500", "[fd00::1]:8500", false),
            ("http://10.9.0.2:8500", "10.9.0.1:8500", true),
            ("http://10.9.0.1:8000", "10.9.0.1:8500", true),
            ("http://10.9.0.1", "10.9.0.1:8500", true),
            ("http://consul.example.org", "consul.example", true),
            ("null", "10.9.0.1:8500", true),
        ] {
            let headers = [("origin", origin), ("host", host)];
            assert_eq!(is_rejected("POST", "/", &headers), expected, "{origin} at {host}");
            assert!(!is_rejected("GET", "/", &headers));
        }
        let origin = ("origin", "http://ui.example");
        assert!(is_rejected("POST", "/", &[origin]));
        assert!(!is_rejected("POST", "http://ui.example/", &[origin]), "HTTP/2 has no Host");
        let proxied = [origin, ("host", "10.9.0.1:8500"), (FORWARDED_HOST, "ui.example, inner")];
        assert!(!is_rejected("POST", "/", &proxied));
    }
}
