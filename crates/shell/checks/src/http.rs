//! HTTP checks: 2xx is passing, 429 is warning, everything else and every error is critical.

use std::{collections::BTreeMap, error::Error, sync::Arc, time::Duration};

use bytes::Bytes;
use config::watch::HttpHandler;
use connector::{
    client::{self, Parsing},
    proxy, redirect,
};
use futures_util::{FutureExt, future::BoxFuture};
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, Uri, header,
    uri::Authority,
};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::client::proxy::matcher::Matcher;
use model::{Secret, Str};
use tokio::time::{Instant, timeout_at};

use crate::{
    Outcome,
    dial::describe_io_error,
    output::TailBuffer,
    route::Route,
    tls::TlsOptions,
    url::{self, basic_credentials, redact_password, redact_to_host},
};

/// Maximum number of response body bytes to read.
const MAX_BODY_BYTES: u64 = 1024 * 1024;
const USER_AGENT: &str = "Consul Health Check";
const ACCEPT: &str = "text/plain, text/*, */*";

/// A probe that sends an HTTP request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpProbe {
    pub(crate) url: Str,
    /// `true` if the URL itself is a credential, as is common for webhooks.
    pub(crate) has_secret_url: bool,
    pub(crate) method: Str,
    pub(crate) header: Secret<BTreeMap<String, Vec<String>>>,
    pub(crate) body: Secret<String>,
    pub(crate) follow_redirects: bool,
    pub(crate) tls: TlsOptions,
    /// Maximum output size, in bytes.
    pub(crate) max_output: usize,
}

/// One request in a redirect chain.
pub(crate) struct ProbeRequest {
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpProbe {
    /// Builds the request for an HTTP watch handler. At most `max_output` bytes of the response are
    /// retained.
    pub fn for_watch_handler(handler: &HttpHandler, body: String, max_output: usize) -> Self {
        Self {
            url: handler.url.expose().as_str().into(),
            has_secret_url: true,
            method: handler.method.as_str().into(),
            header: handler.header.clone(),
            body: Secret::new(body),
            follow_redirects: true,
            tls: TlsOptions { skip_verify: handler.skip_verify, ..TlsOptions::default() },
            max_output,
        }
    }

    /// Sends the request and maps the response to an outcome.
    pub fn run(&self, timeout: Duration) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            let method = if self.method.is_empty() { "GET" } else { &self.method };
            let display_url = if self.has_secret_url {
                redact_to_host(&self.url)
            } else {
                redact_password(&self.url)
            };
            let failed = |error: String| {
                let (first, rest) = method.split_at(method.ceil_char_boundary(1));
                Outcome::critical(format!(
                    "{first}{} \"{display_url}\": {error}",
                    rest.to_lowercase()
                ))
            };
            let deadline = Instant::now() + timeout;
            let response =
                match timeout_at(deadline, self.send_with_redirects(method, proxy::from_env()))
                    .await
                {
                    Ok(Ok(response)) => response,
                    Ok(Err(error)) => return failed(error),
                    Err(_) => return failed(format!("timed out after {timeout:?}")),
                };
            let status = response.status();
            let text = format!("HTTP {method} {display_url}: {} Output: ", status_text(&response));
            let mut tail = TailBuffer::new(self.max_output.saturating_sub(text.len()));
            // Only the status matters, so a truncated or slow body is ignored.
            let _ = timeout_at(deadline, read_body(response, &mut tail)).await;
            let output = text + &tail.text();
            match status {
                StatusCode::TOO_MANY_REQUESTS => Outcome::warning(output),
                status if status.is_success() => Outcome::passing(output),
                _ => Outcome::critical(output),
            }
        })
    }

    async fn send_with_redirects(
        &self,
        method: &str,
        proxies: &Matcher,
    ) -> Result<Response<Incoming>, String> {
        let mut attempt = self.first_attempt(method)?;
        for _ in 0..=redirect::MAX_REDIRECTS {
            let response = attempt.send(&self.tls, proxies).await?;
            let status = response.status();
            if !self.follow_redirects || !redirect::is_redirect(status) {
                return Ok(response);
            }
            let location = response.headers().get(header::LOCATION);
            let Some(location) = location else {
                return Err(format!("{} response missing Location header", status.as_u16()));
            };
            let location = String::from_utf8_lossy(location.as_bytes());
            let next = redirect::resolve(&attempt.uri, &location)
                .ok_or_else(|| "invalid redirect location".to_owned())?;
            redirect::drop_credentials(&mut attempt.headers, &attempt.uri, &next);
            let (method, with_body) = redirect::next_method(status, &attempt.method);
            attempt.method = method;
            attempt.uri = next;
            if !with_body {
                attempt.body = Bytes::new();
            }
        }
        Err(format!("stopped after {} redirects", redirect::MAX_REDIRECTS))
    }

    fn first_attempt(&self, method: &str) -> Result<ProbeRequest, String> {
        let method = Method::from_bytes(method.as_bytes())
            .map_err(|_| format!("invalid method \"{method}\""))?;
        let uri = url::parse(&self.url)?;
        let mut headers = HeaderMap::new();
        for (name, values) in self.header.expose() {
            let name = HeaderName::from_bytes(name.as_bytes())
                .map_err(|_| format!("invalid header field name \"{name}\""))?;
            for value in values {
                let value = HeaderValue::from_bytes(value.as_bytes())
                    .map_err(|_| format!("invalid header field value for \"{name}\""))?;
                headers.append(name.clone(), value);
            }
        }
        headers.entry(header::USER_AGENT).or_insert(HeaderValue::from_static(USER_AGENT));
        headers.entry(header::ACCEPT).or_insert(HeaderValue::from_static(ACCEPT));
        if let Some(credentials) = basic_credentials(&uri) {
            headers.entry(header::AUTHORIZATION).or_insert(credentials);
        }
        Ok(ProbeRequest { method, uri, headers, body: self.body.expose().clone().into() })
    }
}

impl ProbeRequest {
    /// Sends the request on a new connection, so that a broken idle connection cannot fail a check.
    pub(crate) async fn send(
        &self,
        tls: &TlsOptions,
        proxies: &Matcher,
    ) -> Result<Response<Incoming>, String> {
        let mut request = Request::new(Full::new(self.body.clone()));
        *request.method_mut() = self.method.clone();
        *request.headers_mut() = self.headers.clone();
        *request.uri_mut() = request_uri(&self.uri, self.headers.get(header::HOST));
        let route = Route::new(&self.uri, tls, proxies)?;
        if let Some(credentials) = route.proxy_credentials() {
            request.headers_mut().insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
        let open = Arc::new(move || route.clone().open().boxed());
        client::stream(open, request, Parsing::Lenient)
            .await
            .map_err(|error| describe_root_cause(&error))
    }
}

/// Returns the request URI, with its authority replaced by the `Host` header if one is set. HTTP/2
/// sends the host in the URI's authority rather than in a header.
fn request_uri(uri: &Uri, host: Option<&HeaderValue>) -> Uri {
    let host = host.and_then(|host| host.to_str().ok()?.parse::<Authority>().ok());
    let uri_authority = || uri.authority()?.as_str().rsplit('@').next()?.parse().ok();
    let mut parts = uri.clone().into_parts();
    parts.authority = host.or_else(uri_authority);
    Uri::from_parts(parts).unwrap_or_else(|_| uri.clone())
}

async fn read_body(response: Response<Incoming>, tail: &mut TailBuffer) {
    let mut body = response.into_body();
    while let Some(Ok(frame)) = body.frame().await {
        if let Some(data) = frame.data_ref() {
            tail.push(data);
        }
        if tail.total() > MAX_BODY_BYTES {
            return;
        }
    }
}

/// Formats the status, such as `200 OK`, preserving a custom reason phrase.
fn status_text(response: &Response<Incoming>) -> String {
    let status = response.status();
    let custom_phrase = response.extensions().get::<hyper::ext::ReasonPhrase>();
    let phrase = match custom_phrase {
        Some(custom_phrase) => String::from_utf8_lossy(custom_phrase.as_bytes()).into_owned(),
        None => status.canonical_reason().unwrap_or_default().to_owned(),
    };
    format!("{} {phrase}", status.as_u16())
}

/// Describes the root cause of an error.
pub(crate) fn describe_root_cause(error: &hyper_util::client::legacy::Error) -> String {
    let mut cause: &dyn Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    match cause.downcast_ref::<std::io::Error>() {
        Some(io) => describe_io_error(io),
        None => cause.to_string(),
    }
}

#[cfg(test)]
mod tests;
