//! One request as its handler sees it.

mod local;
pub(crate) mod near;
pub(crate) mod peer_meta;
mod peer_status;
pub(crate) mod read;

use std::{borrow::Cow, net::IpAddr, sync::Arc};

use agent::Act;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, Method};
use model::{Caller, Str, Tenancy};
use serde::Serialize;
use server::{ClusterClient, Identity, Operate, RpcError};
use state::{Accepted, Command};
use syntax::{decoder::Fields, strconv::parse_bool};

use crate::{
    api::HttpApi,
    error::Failure,
    request::{
        body::{self, BodyError, Received},
        read_options::require_datacenter,
        scope::ScopeResolver,
        tenancy::Asked,
        upload::Upload,
    },
    response::{
        json::Layout,
        reply::{self, Reply},
    },
    uri::query::Params,
};

/// A request that found its endpoint, with its body.
pub(crate) struct Call {
    /// What requests share.
    pub(crate) api: HttpApi,
    /// One of the endpoint's methods.
    pub(crate) method: Method,
    /// The path after the endpoint's own, decoded.
    pub(crate) rest: String,
    /// Where to redirect to if the path has empty, `.` or `..` segments. Only requests for keys get
    /// this far with such a path.
    pub(crate) clean: Option<String>,
    /// The query string.
    pub(crate) params: Params,
    /// What the query string and the headers say of partition and namespace.
    pub(crate) asked: Asked,
    /// The headers.
    pub(crate) headers: HeaderMap,
    /// The address from which the connection comes, if it has one.
    pub(crate) address: Option<IpAddr>,
    /// Who asks: a client, with its token.
    pub(crate) caller: Caller,
    /// The body; empty for methods without one.
    pub(crate) body: Received,
    /// The unread body, in place of `body`, for an endpoint that takes an archive.
    pub(crate) upload: Option<Box<Upload>>,
}

impl Call {
    /// The way into the cluster.
    pub(crate) fn cluster(&self) -> &ClusterClient {
        self.api.agent().cluster()
    }

    /// Refuses the client if it lacks the right for something that the agent does itself.
    pub(crate) fn permit(&self, act: Act<'_>) -> Result<(), Failure> {
        Ok(self.api.agent().permit(&self.caller, act)?)
    }

    /// Who the client is, and what it may see.
    pub(crate) fn identity(&self) -> Result<Arc<Identity>, Failure> {
        Ok(self.cluster().identify(&self.caller)?)
    }

    /// Has a command carried out on behalf of the client.
    pub(crate) async fn command(&self, command: Command) -> Result<Accepted, RpcError> {
        self.cluster().command(&self.caller, command).await
    }

    /// Has the leader do something on behalf of the client.
    pub(crate) async fn operate<O: Operate>(&self, wanted: O) -> Result<O::Outcome, RpcError> {
        self.cluster().operate(&self.caller, wanted).await
    }

    /// Name of this agent's datacenter.
    pub(crate) fn datacenter(&self) -> &Str {
        &self.api.agent().local().node().datacenter
    }

    /// `?peer=`: whose imported rows are asked for; `""` for our own.
    pub(crate) fn peer(&self) -> &str {
        self.params.get("peer")
    }

    /// Resolves the partition, namespace and peer that the request addresses.
    pub(crate) fn scope(&self) -> ScopeResolver<'_> {
        ScopeResolver {
            agent: self.api.agent(),
            asked: &self.asked,
            peer: self.peer(),
            is_read: self.method == Method::GET,
        }
    }

    /// Shorthand for [`ScopeResolver::partition`].
    pub(crate) fn partition(&self) -> Result<Str, Failure> {
        self.scope().partition()
    }

    /// Shorthand for [`ScopeResolver::tenancy`].
    pub(crate) fn tenancy(&self) -> Result<Tenancy, Failure> {
        self.scope().tenancy()
    }

    /// The part of the path after the endpoint's own. It must not be empty: `missing` is the error
    /// then.
    pub(crate) fn named(&self, missing: &str) -> Result<Str, Failure> {
        if self.rest.is_empty() {
            Err(Failure::bad_request(missing))
        } else {
            Ok(self.rest.as_str().into())
        }
    }

    /// Refuses writes and other unwatched requests that are meant for another datacenter.
    pub(crate) fn require_datacenter(&self) -> Result<(), Failure> {
        require_datacenter(&self.params, self.datacenter())
    }

    /// 200 with a value, laid out as the request wants it.
    pub(crate) fn json<T: Serialize + ?Sized>(&self, value: &T) -> Result<Reply, Failure> {
        Ok(Reply::encoded(self.printed(value)?.into()))
    }

    /// The body of [`Self::json`].
    pub(crate) fn printed<T: Serialize + ?Sized>(&self, value: &T) -> Result<Vec<u8>, Failure> {
        reply::printed(value, Layout::of(self.params.has("pretty"), self.is_indented()))
    }

    /// Whether this agent lays out all answers for people.
    pub(crate) fn is_indented(&self) -> bool {
        self.api.agent().config().dev
    }

    /// The whole body, or 413 as a JSON endpoint answers it.
    pub(crate) fn bytes(&self) -> Result<&Bytes, Failure> {
        match &self.body {
            Received::Whole(bytes) => Ok(bytes),
            Received::TooLarge { size, limit } => Err(Failure::new(
                http::StatusCode::PAYLOAD_TOO_LARGE,
                format!("Request body({size} bytes) too large, max size: {limit} bytes."),
            )),
        }
    }

    /// Reads the one JSON object of the body; `prefix` begins the text of errors.
    pub(crate) fn decode<T>(
        &self,
        prefix: &str,
        read: impl FnOnce(&mut Fields<'_, '_>) -> T,
    ) -> Result<T, Failure> {
        let undecodable = |error: BodyError| Failure::undecodable(prefix, &error);
        body::decode(self.bytes()?, read).map_err(undecodable)
    }

    /// A parameter that must be a number if it is given. The official build answers a bad one with
    /// 500, and so do we.
    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, Failure> {
        if !self.params.has(name) {
            return Ok(None);
        }
        let text = self.params.get(name);
        let failed = |_| Failure::internal(format!("invalid ?{name}={text}: expected a number"));
        text.parse().map(Some).map_err(failed)
    }

    /// A parameter that is a boolean when it has a value, and true when it has none.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Failure> {
        if self.params.get(name).is_empty() {
            return Ok(self.params.has(name));
        }
        let invalid = || Failure::bad_request(format!("Invalid value for ?{name}"));
        self.switch(name).ok_or_else(invalid)
    }

    /// A parameter that is one of Go's words for a boolean.
    pub(crate) fn switch(&self, name: &str) -> Option<bool> {
        parse_bool(self.params.get(name))
    }

    /// The client's address: the first one that proxies in between name, else that of the
    /// connection.
    pub(crate) fn client_address(&self) -> Option<IpAddr> {
        let forwarded = self.header(HeaderName::from_static("x-forwarded-for"));
        let first = forwarded.split(',').next().and_then(|address| address.trim().parse().ok());
        first.or(self.address)
    }

    /// The words of a header.
    pub(crate) fn header(&self, name: HeaderName) -> Cow<'_, str> {
        let bytes = self.headers.get(name).map(http::HeaderValue::as_bytes).unwrap_or_default();
        String::from_utf8_lossy(bytes)
    }
}
