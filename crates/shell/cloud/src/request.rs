//! One HTTP request, with a new connection for each attempt. Redirects are left to the caller,
//! so that credentials reach only the configured endpoint.

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use connector::{
    client::{FetchError, FetchPolicy, fetch, fetch_unix},
    proxy,
};
use http::{
    HeaderValue, Method, Uri,
    header::{HeaderName, LOCATION, RETRY_AFTER},
};
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::ClientConfig;
use throttle::Backoff;

use crate::environment::Environment;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response body, in bytes. Lists are requested in pages well below it.
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// Maximum number of pages of one list, so that a repeating page token cannot loop forever.
pub(crate) const MAX_PAGES: usize = 100;
/// Attempts for a request that is throttled or meets a server error, as in the AWS SDKs.
const MAX_ATTEMPTS: u32 = 3;
const BACKOFF: Backoff = Backoff::from_millis(500, 20_000);
/// Parts of the error codes with which AWS reports throttling under status 400 or 403.
const THROTTLING_CODES: [&str; 4] =
    ["Throttl", "RequestLimitExceeded", "TooManyRequests", "SlowDown"];

pub(crate) struct Request<'r> {
    pub(crate) method: Method,
    pub(crate) url: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
    /// `None` trusts the system's CAs.
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// Name to verify in the server's certificate, if it is not the URL's host.
    pub(crate) server_name: Option<&'r str>,
    /// Source of `HTTPS_PROXY` and `NO_PROXY`; `None` for endpoints that are local to the host.
    pub(crate) proxy: Option<&'r Environment>,
    /// A way to the server that takes precedence over `proxy`.
    pub(crate) route: Option<Route<'r>>,
    pub(crate) timeout: Duration,
}

#[derive(Clone, Copy)]
pub(crate) enum Route<'r> {
    /// The path of a Unix socket.
    Socket(&'r str),
    /// The URL of a forward proxy for every host.
    Proxy(&'r str),
    /// The source of the proxy variables, of which `HTTP_PROXY` applies too.
    Variables(&'r Environment),
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) body: String,
    pub(crate) location: Option<String>,
    retry_after: Option<Duration>,
}

impl Response {
    /// Returns `true` for throttling and server errors, after which the same request may succeed.
    fn is_transient(&self) -> bool {
        match self.status {
            429 | 500 | 502..=504 => true,
            400 | 403 => THROTTLING_CODES.iter().any(|code| self.body.contains(code)),
            _ => false,
        }
    }

    /// Returns the advice for a failed request: `remedy`, unless the provider is at fault.
    pub(crate) fn advice(&self, remedy: &str) -> String {
        if self.is_transient() {
            format!("the API was throttled or unavailable in {MAX_ATTEMPTS} attempts; try later")
        } else {
            remedy.to_owned()
        }
    }

    /// Returns the body if the status is 200.
    pub(crate) fn require_ok(self) -> Result<String, String> {
        match self.status {
            200 => Ok(self.body),
            status => Err(format!("the endpoint responded with status {status}")),
        }
    }
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub(crate) fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(crate) fn system_roots() -> Vec<rustls::pki_types::CertificateDer<'static>> {
    connector::system_roots()
}

impl Request<'_> {
    pub(crate) fn new(method: Method, url: impl Into<String>) -> Self {
        let (url, headers, body) = (url.into(), Vec::new(), String::new());
        Self {
            method,
            url,
            headers,
            body,
            tls: None,
            server_name: None,
            proxy: None,
            route: None,
            timeout: DEFAULT_TIMEOUT,
        }
    }

    /// Adds a header, unless `value` is `None`.
    pub(crate) fn header(mut self, name: &str, value: Option<&str>) -> Self {
        self.headers.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        self
    }

    /// Sends the request, and repeats it after a transient error. The last response is `Ok`,
    /// whatever its status.
    pub(crate) async fn send(self) -> Result<Response, String> {
        for retry in 0..MAX_ATTEMPTS - 1 {
            let response = self.send_once().await?;
            if !response.is_transient() {
                return Ok(response);
            }
            let random = RandomState::new().hash_one(retry);
            tokio::time::sleep(backoff(retry, response.retry_after, random)).await;
        }
        self.send_once().await
    }

    pub(crate) async fn send_once(&self) -> Result<Response, String> {
        let uri: Uri = self.url.parse().map_err(|_| "the endpoint is not a valid URL")?;
        let host = uri.host().unwrap_or_default();
        let outcome = tokio::time::timeout(self.timeout, self.exchange(&uri)).await;
        let timed_out = |_| Err(format!("timed out after {}s", self.timeout.as_secs()));
        outcome.unwrap_or_else(timed_out).map_err(|cause| format!("request to {host}: {cause}"))
    }

    async fn exchange(&self, uri: &Uri) -> Result<Response, String> {
        let selected_by = |environment: &Environment| {
            let proxies = proxy::matcher(|name| environment.variable(name).map(str::to_owned));
            proxy::for_target(uri, &proxies)
        };
        let forward_proxy = match self.route {
            None => self.proxy.filter(|_| uri.scheme_str() == Some("https")).and_then(selected_by),
            Some(Route::Socket(_)) => None,
            Some(Route::Proxy(url)) => {
                let proxies =
                    proxy::matcher(|name| name.starts_with("HTTP").then(|| url.to_owned()));
                Some(proxies.intercept(uri).ok_or("the URL of the proxy is invalid")?)
            }
            Some(Route::Variables(environment)) => selected_by(environment),
        };
        let tls = || match &self.tls {
            Some(config) => Ok(Arc::clone(config)),
            None => pki::https_client_config("", system_roots).map_err(|error| error.to_string()),
        };
        let policy = FetchPolicy {
            proxy: forward_proxy,
            tls: &tls,
            server_name: self.server_name,
            max_body_bytes: MAX_RESPONSE_BYTES,
        };
        let request = self.build(uri)?;
        let sent = match self.route {
            Some(Route::Socket(path)) => fetch_unix(request, path, MAX_RESPONSE_BYTES),
            _ => fetch(request, policy),
        };
        let response = sent.await.map_err(|error| match error {
            FetchError::ProxyUnreachable { cause, .. } => cause.to_string(),
            FetchError::Body(cause) => format!("failed to read the response: {cause}"),
            FetchError::Other(text) => text,
        })?;
        let header =
            |name: HeaderName| response.headers().get(name).and_then(|it| it.to_str().ok());
        let seconds = header(RETRY_AFTER);
        Ok(Response {
            status: response.status().as_u16(),
            body: String::from_utf8_lossy(response.body()).into_owned(),
            location: header(LOCATION).map(str::to_owned),
            retry_after: seconds.and_then(|text| text.parse().ok()).map(Duration::from_secs),
        })
    }

    fn build(&self, uri: &Uri) -> Result<http::Request<Full<Bytes>>, String> {
        let mut request = http::Request::builder().method(&self.method).uri(uri);
        for (name, value) in self.headers.iter().filter(|(name, _)| name != "host") {
            let value = HeaderValue::from_bytes(value.as_bytes());
            request = request.header(name, value.map_err(|_| format!("invalid {name} header"))?);
        }
        request.body(Full::from(self.body.clone())).map_err(|error| error.to_string())
    }
}

/// Returns the delay before a retry. The jitter separates agents that were started together.
fn backoff(retry: u32, retry_after: Option<Duration>, random: u64) -> Duration {
    let base = BACKOFF.delay(retry);
    let jitter = base * (random % 100) as u32 / 100;
    retry_after.unwrap_or(base).clamp(base, BACKOFF.max) + jitter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_and_follows_retry_after_up_to_a_limit() {
        let millis = |retry, seconds: Option<u64>, random| {
            backoff(retry, seconds.map(Duration::from_secs), random).as_millis()
        };
        assert_eq!(
            [millis(0, None, 0), millis(1, None, 0), millis(1, None, 50)],
            [500, 1000, 1500]
        );
        assert_eq!([0, 7, u64::MAX].map(|after| millis(0, Some(after), 0)), [500, 7000, 20_000]);
    }
}
