//! One HTTP request to a server that the agent's configuration names.

use bytes::Bytes;
use connector::proxy;
use http::{HeaderMap, Method, Response, Uri, header};
use hyper::body::Incoming;

use super::{
    http::Attempt,
    tls::TlsChoice,
    url::{self, basic_credentials},
};

/// A request, and where it goes.
#[derive(Debug)]
pub struct Errand {
    /// Its method.
    pub method: Method,
    /// See [`Self::address`].
    pub uri: Uri,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
}

impl Errand {
    /// Reads an address as people write it.
    ///
    /// # Errors
    /// What is wrong with it, and how it is written.
    pub fn address(text: &str) -> Result<Uri, String> {
        url::parse(text)
    }

    /// Makes the request, by way of the forward proxy of the environment if it names one. Redirects
    /// are not followed.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn run(self) -> Result<Response<Incoming>, String> {
        let Self { method, uri, mut headers, body } = self;
        if let Some(credentials) = basic_credentials(&uri) {
            headers.entry(header::AUTHORIZATION).or_insert(credentials);
        }
        let tls = TlsChoice { skip_verify: false, server_name: None };
        Attempt { method, uri, headers, body }.send(&tls, proxy::from_env()).await
    }
}
