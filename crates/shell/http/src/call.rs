//! The request context that is passed to handlers.

pub(crate) mod body_cache;
mod local;
pub(crate) mod near;
pub(crate) mod peer_meta;
mod peer_status;
pub(crate) mod read;

use std::{borrow::Cow, net::IpAddr, sync::Arc};

use agent::AgentAction;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, Method};
use model::{Caller, Str, Tenancy};
use serde::Serialize;
use server::{ClusterClient, Identity, Operate, RpcError};
use state::{Accepted, Command};
use syntax::{decoder::Fields, strconv::parse_bool};

use crate::{
    api::HttpApi,
    error::HttpError,
    request::{
        assumed_tenancy::AssumedTenancy,
        body::{self, BodyError, ReceivedBody},
        read_options::require_datacenter,
        scope::ScopeResolver,
        subject,
        tenancy::{NameSource, RequestedTenancy},
        upload::Upload,
    },
    response::{
        json::Layout,
        reply::{self, Reply},
    },
    uri::query::Params,
};

/// A routed request, with its caller and body.
pub(crate) struct Call {
    pub(crate) api: HttpApi,
    pub(crate) method: Method,
    pub(crate) endpoint_path: &'static str,
    /// The decoded path suffix after the endpoint's path.
    pub(crate) path_suffix: String,
    /// The redirect target if the path has empty, `.` or `..` segments. Only KV requests reach a
    /// handler with such a path.
    pub(crate) redirect_to: Option<String>,
    pub(crate) params: Params,
    /// The partition and namespace given in the query string and headers.
    pub(crate) requested_tenancy: RequestedTenancy,
    pub(crate) headers: HeaderMap,
    /// The remote IP address of the connection, if any.
    pub(crate) address: Option<IpAddr>,
    /// The client and its ACL token.
    pub(crate) caller: Caller,
    /// The caller's identity at the start of the request, if it may supply an omitted partition or
    /// namespace. A change of permissions therefore never moves a running request.
    pub(crate) tenancy_source: Option<Arc<Identity>>,
    /// Set if `tenancy_source` is unresolved.
    pub(crate) assumed_tenancy: Option<Arc<AssumedTenancy>>,
    /// The buffered body; empty for methods without one.
    pub(crate) body: ReceivedBody,
    /// The streaming body, used instead of `body` by endpoints that accept a snapshot archive.
    pub(crate) upload: Option<Box<Upload>>,
}

impl Call {
    pub(crate) fn cluster(&self) -> &ClusterClient {
        self.api.agent().cluster()
    }

    /// Checks that the caller has permission for an agent-local action.
    pub(crate) fn authorize(&self, action: AgentAction<'_>) -> Result<(), HttpError> {
        Ok(self.api.agent().authorize(&self.caller, action)?)
    }

    /// Resolves the caller's token to its ACL identity.
    pub(crate) fn identity(&self) -> Result<Arc<Identity>, HttpError> {
        Ok(self.cluster().identify(&self.caller)?)
    }

    /// Applies a command on behalf of the caller.
    pub(crate) async fn apply_command(&self, command: Command) -> Result<Accepted, RpcError> {
        self.cluster().command(&self.caller, command).await
    }

    /// Runs an operation on the leader on behalf of the caller.
    pub(crate) async fn operate<O: Operate>(&self, operation: O) -> Result<O::Outcome, RpcError> {
        self.cluster().operate(&self.caller, operation).await
    }

    pub(crate) fn datacenter(&self) -> &Str {
        &self.api.agent().local().node().datacenter
    }

    /// Returns the value of `?peer=`, or an empty string if the request addresses local data.
    pub(crate) fn peer(&self) -> &str {
        self.params.get("peer")
    }

    /// Resolves the partition, namespace and peer that the request addresses.
    pub(crate) fn scope(&self) -> ScopeResolver<'_> {
        let mut scope = ScopeResolver {
            agent: self.api.agent(),
            requested: &self.requested_tenancy,
            peer: self.peer(),
            is_read: self.method == Method::GET,
            endpoint_path: self.endpoint_path,
            caller: &self.caller,
            token: None,
            assumed: self.assumed_tenancy.as_deref(),
        };
        let Some(identity) = self.tenancy_source.as_deref() else { return scope };
        let is_peer_read = scope.is_read && !scope.peer.is_empty();
        scope.token = Some((identity, subject::of_endpoint(self.endpoint_path, is_peer_read)));
        for parameter in ["source", "destination"] {
            let name = self.params.get(parameter);
            if name.contains('/') && !name.starts_with("peer:") {
                let part = |position| name.rsplit('/').nth(position).unwrap_or_default();
                scope = scope.beside([2, 1].map(|it| (NameSource::Query(parameter), part(it))));
            }
        }
        scope
    }

    /// Shorthand for [`ScopeResolver::partition`].
    pub(crate) fn partition(&self) -> Result<Str, HttpError> {
        self.scope().partition()
    }

    /// Shorthand for [`ScopeResolver::tenancy`].
    pub(crate) fn tenancy(&self) -> Result<Tenancy, HttpError> {
        self.scope().tenancy()
    }

    /// Returns the path suffix. If it is empty, returns a 400 error with `missing` as the message.
    pub(crate) fn required_suffix(&self, missing: &str) -> Result<Str, HttpError> {
        if self.path_suffix.is_empty() {
            Err(HttpError::bad_request(missing))
        } else {
            Ok(self.path_suffix.as_str().into())
        }
    }

    /// Rejects a write or other non-blocking request that addresses another datacenter.
    pub(crate) fn require_datacenter(&self) -> Result<(), HttpError> {
        require_datacenter(&self.params, self.datacenter())
    }

    /// Returns a 200 response with `value` as JSON, honouring `?pretty`.
    pub(crate) fn json<T: Serialize + ?Sized>(&self, value: &T) -> Result<Reply, HttpError> {
        Ok(Reply::from_json_bytes(self.serialize_json(value)?.into()))
    }

    /// Serializes the body for [`Self::json`].
    pub(crate) fn serialize_json<T: Serialize + ?Sized>(
        &self,
        value: &T,
    ) -> Result<Vec<u8>, HttpError> {
        reply::serialize(
            value,
            Layout::new(self.params.has("pretty"), self.api.agent().config().dev),
        )
    }

    /// Returns the complete request body, or a 413 error if the body exceeded the size limit.
    pub(crate) fn body_bytes(&self) -> Result<&Bytes, HttpError> {
        match &self.body {
            ReceivedBody::Complete(bytes) => Ok(bytes),
            ReceivedBody::TooLarge { size, limit } => Err(HttpError::new(
                http::StatusCode::PAYLOAD_TOO_LARGE,
                format!("Request body({size} bytes) too large, max size: {limit} bytes."),
            )),
        }
    }

    /// Decodes the body as a JSON object. Error messages start with `prefix`.
    pub(crate) fn decode_body<T>(
        &self,
        prefix: &str,
        read: impl FnOnce(&mut Fields<'_, '_>) -> T,
    ) -> Result<T, HttpError> {
        let decode_error = |error: BodyError| HttpError::decode_failed(prefix, &error);
        body::decode(self.body_bytes()?, read).map_err(decode_error)
    }

    /// Parses an optional numeric query parameter. An invalid value results in HTTP status 500, as
    /// in Consul.
    pub(crate) fn number_param(&self, name: &str) -> Result<Option<u64>, HttpError> {
        if !self.params.has(name) {
            return Ok(None);
        }
        let text = self.params.get(name);
        let invalid = |_| HttpError::internal(format!("invalid ?{name}={text}: expected a number"));
        text.parse().map(Some).map_err(invalid)
    }

    /// Parses a boolean parameter, which is `true` if present without a value.
    pub(crate) fn flag_param(&self, name: &str) -> Result<bool, HttpError> {
        if self.params.get(name).is_empty() {
            return Ok(self.params.has(name));
        }
        let invalid = || HttpError::bad_request(format!("Invalid value for ?{name}"));
        self.bool_param(name).ok_or_else(invalid)
    }

    /// Parses a parameter like Go's `strconv.ParseBool`.
    pub(crate) fn bool_param(&self, name: &str) -> Option<bool> {
        parse_bool(self.params.get(name))
    }

    /// Returns the first address in `X-Forwarded-For`, falling back to the connection's remote
    /// address.
    pub(crate) fn client_address(&self) -> Option<IpAddr> {
        let forwarded = self.header(HeaderName::from_static("x-forwarded-for"));
        let first = forwarded.split(',').next().and_then(|address| address.trim().parse().ok());
        first.or(self.address)
    }

    /// Returns a header's value, decoded lossily; empty if absent.
    pub(crate) fn header(&self, name: HeaderName) -> Cow<'_, str> {
        let bytes = self.headers.get(name).map(http::HeaderValue::as_bytes).unwrap_or_default();
        String::from_utf8_lossy(bytes)
    }
}
