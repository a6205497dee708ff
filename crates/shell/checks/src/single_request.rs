//! One-off HTTP requests to servers specified in the agent's configuration.

use bytes::Bytes;
use connector::proxy;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Method, Response, Uri, header};
use hyper::body::Incoming;

use crate::{
    http::ProbeRequest,
    tls::TlsOptions,
    url::{self, basic_credentials},
};

/// An outgoing HTTP request.
#[derive(Debug)]
pub struct OutboundRequest {
    pub method: Method,
    /// Target of the request, as returned by [`Self::parse_url`].
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl OutboundRequest {
    /// Parses a user-supplied URL.
    ///
    /// # Errors
    /// Returns a message that describes the problem.
    pub fn parse_url(text: &str) -> Result<Uri, String> {
        url::parse(text)
    }

    /// Sends the request, through the environment's forward proxy if one is set. Does not follow
    /// redirects.
    pub fn send(self) -> BoxFuture<'static, Result<Response<Incoming>, String>> {
        Box::pin(async move {
            let Self { method, uri, mut headers, body } = self;
            if let Some(credentials) = basic_credentials(&uri) {
                headers.entry(header::AUTHORIZATION).or_insert(credentials);
            }
            let tls = TlsOptions::default();
            ProbeRequest { method, uri, headers, body }.send(&tls, proxy::from_env()).await
        })
    }
}
