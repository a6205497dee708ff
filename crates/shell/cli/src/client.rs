//! A minimal HTTP/1.1 client for the agent's API.
//!
//! [`ClientOptions`] resolves flags and environment variables into an address, a token and TLS
//! settings. A [`Client`] dials lazily, over TCP or a Unix socket, and reuses one connection for
//! successive requests. [`Request`] is a builder; its send methods buffer the response, or stream
//! it for logs and snapshots.
//!
//! Errors are worded like those of Consul's Go client, because scripts match on them. They never
//! contain a token or password.

mod address;
mod dial;
mod encode;
mod error;
mod flag_values;
pub(crate) mod flags;
mod options;
mod request;
mod response;
mod tls;
mod tunnel;
mod upload;
mod write_first;

pub(crate) use encode::query as encode_query;
pub(crate) use error::{ApiErrorKind, ClientError};
pub(crate) use options::{ClientOptions, flag_or_env, tenancy, token};
pub(crate) use request::Request;
pub(crate) use response::{LineStream, Response};
pub(crate) use tls::load_ca_pem;
pub(crate) use upload::Upload;

use std::cell::RefCell;
use std::path::PathBuf;
use std::sync::Arc;

use hyper::client::conn::http1::SendRequest;
use model::tenancy::DEFAULT;
use rustls::ClientConfig;

/// A client for one agent. It does not connect until the first request.
pub(crate) struct Client {
    options: ClientOptions,
    /// TLS configuration; `None` unless the address uses HTTPS.
    tls: Option<Arc<ClientConfig>>,
    /// The previous request's connection, if it can be reused.
    idle: RefCell<Option<SendRequest<upload::RequestBody>>>,
}

impl Client {
    /// Creates a client.
    ///
    /// # Errors
    /// Fails if a certificate, key or trust store cannot be loaded.
    pub(crate) fn new(options: ClientOptions) -> Result<Self, ClientError> {
        let tls = if options.address.tls { Some(tls::config(&options.tls)?) } else { None };
        Ok(Self { options, tls: tls.map(Arc::new), idle: RefCell::new(None) })
    }

    /// Returns the configured CA file and CA directory.
    pub(crate) fn ca_locations(&self) -> [Option<PathBuf>; 2] {
        [self.options.tls.ca_file.clone(), self.options.tls.ca_path.clone()]
    }

    pub(crate) const fn skips_verification(&self) -> bool {
        self.options.tls.skip_verify
    }

    pub(crate) const fn has_token(&self) -> bool {
        self.options.token.is_some()
    }

    /// Explains an empty list in `response`, if ACLs may be its cause.
    pub(crate) fn acl_notice(&self, response: &Response) -> Option<&'static str> {
        let is_filtered = response.header("x-consul-results-filtered-by-acls").is_some();
        if self.has_token() {
            return is_filtered.then_some("ACLs hide results that this token may not read.");
        }
        // Warn whenever the default policy is deny, because the response to an anonymous request
        // does not say that it was filtered.
        (is_filtered || response.header("x-consul-default-acl-policy") == Some("deny")).then_some(
            "No ACL token was sent, so ACLs may hide the results; set CONSUL_HTTP_TOKEN or use \
             -token-file.",
        )
    }

    fn given_partition(&self) -> Option<&str> {
        let given = self.options.default_params.iter().find(|(name, _)| *name == "partition");
        given.map(|(_, value)| value.as_str())
    }

    /// Returns the partition of this client's requests. If none was given, the agent chooses it.
    pub(crate) async fn partition(&self) -> Result<String, ClientError> {
        if let Some(given) = self.given_partition() {
            return Ok(given.to_lowercase());
        }
        let request = self.get("/v1/namespace/default").override_query("ns", DEFAULT);
        let namespace: serde_json::Value = request.fetch().await?;
        Ok(namespace["Partition"].as_str().unwrap_or(DEFAULT).to_owned())
    }

    /// Returns the namespace of this client's token, unless that is the default one or unknown.
    pub(crate) async fn token_namespace(&self) -> Option<String> {
        let token: serde_json::Value = self.get("/v1/acl/token/self").fetch().await.ok()?;
        token["Namespace"].as_str().filter(|it| !matches!(*it, "" | DEFAULT)).map(str::to_owned)
    }

    /// Fails if the agent is not in the given partition. A host's files are named without the
    /// partition, so a command for another one would change those of a service of the same name.
    pub(crate) async fn require_agent_partition(&self) -> Result<(), ClientError> {
        if self.given_partition().is_none() {
            return Ok(());
        }
        match self.get("/v1/agent/services").override_query("ns", DEFAULT).send_ok().await {
            Err(error @ ClientError::Status { code: 400, .. }) => Err(error),
            // The command's own requests explain other errors better.
            _ => Ok(()),
        }
    }

    /// Closes the connection that is kept for the next request.
    pub(crate) fn disconnect(&self) {
        self.idle.take();
    }

    pub(crate) fn get(&self, path: &str) -> Request<'_> {
        Request::new(self, http::Method::GET, path)
    }

    pub(crate) fn put(&self, path: &str) -> Request<'_> {
        Request::new(self, http::Method::PUT, path)
    }

    pub(crate) fn post(&self, path: &str) -> Request<'_> {
        Request::new(self, http::Method::POST, path)
    }

    pub(crate) fn delete(&self, path: &str) -> Request<'_> {
        Request::new(self, http::Method::DELETE, path)
    }
}
