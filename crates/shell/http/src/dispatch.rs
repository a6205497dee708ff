//! Routes a request to its handler.
//!
//! UI pages are matched first. For API paths the steps are: redirect non-canonical paths, find the
//! endpoint, check the method, reject cross-site writes, apply the rate limit, parse the query
//! string and tenancy, resolve the token, and read the body within its size limit.

mod access;
pub(crate) mod audit;
mod csrf;
mod large_body;
pub(crate) mod logged_path;
pub(crate) mod rate_limit;
mod unprintable;

use std::{pin::Pin, sync::Arc, time::Instant};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Request, StatusCode, request::Parts};
use hyper::body::Body;
use metrics::Series;
use model::{
    Caller,
    acl::{DefaultPolicy, Subject},
};
use server::RpcError;

use self::audit::ClientAddress;
use crate::{
    api::HttpApi,
    call::Call,
    endpoint::{BodyType, Endpoint, HandlerFuture, RouteMatch, UNKNOWN_ENDPOINT},
    error::HttpError,
    request::{
        assumed_tenancy::AssumedTenancy,
        body::{MAX_JSON_BYTES, ReceivedBody, receive},
        datacenter_alias, subject,
        tenancy::RequestedTenancy,
        token,
        upload::Upload,
    },
    response::reply::Reply,
    routes::{ROUTE_TABLE, debug, root::UI_DISABLED},
    uri::{
        path::{self, PathError},
        percent::{decode_path, decode_unreserved},
        query::Params,
    },
    web,
};

const DEFAULT_POLICY_HEADER: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");
const NON_API_PATH_MESSAGE: &str =
    "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'\n";

/// The outcome of routing a request.
pub(crate) enum DispatchOutcome {
    /// The response is already complete.
    Done(Reply),
    /// A pending web UI page response.
    Page(Pin<Box<dyn Future<Output = Reply> + Send>>),
    /// A pending response from an endpoint's handler.
    Running { endpoint: &'static Endpoint, method: Method, started: Instant, future: HandlerFuture },
}

impl DispatchOutcome {
    /// Waits for the response. The caller must still add the headers that are common to all
    /// responses.
    pub(crate) async fn into_reply(self, api: &HttpApi) -> Reply {
        match self {
            Self::Done(reply) => reply,
            Self::Page(future) => future.await,
            Self::Running { endpoint, method, started, future } => {
                let result = future.await;
                let methods = endpoint.methods.iter();
                let method =
                    methods.copied().find(|allowed| *allowed == method.as_str()).unwrap_or("");
                let series = Series::http_request(method, endpoint.path);
                let elapsed = started.elapsed();
                api.agent().metrics().measure(series, elapsed);
                debug::trace_request(method, endpoint.path, elapsed);
                with_default_policy(api, result.unwrap_or_else(Reply::from))
            }
        }
    }
}

/// Adds the `X-Consul-Default-ACL-Policy` header, even if ACLs are disabled.
fn with_default_policy(api: &HttpApi, mut reply: Reply) -> Reply {
    let policy = api.agent().startup_config().acl.default_policy;
    let policy = if policy == DefaultPolicy::Allow { "allow" } else { "deny" };
    reply.headers.insert(DEFAULT_POLICY_HEADER, HeaderValue::from_static(policy));
    reply
}

impl HttpApi {
    /// Routes a request and creates its handler's future.
    pub(crate) fn dispatch<B>(&self, request: Request<B>) -> DispatchOutcome
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        let (parts, body) = request.into_parts();
        if let Err(rejection) = access::check(&self.agent().startup_config().http_access, &parts) {
            return DispatchOutcome::Done(rejection.into());
        }
        if let Some(page) = web::ui_request(self, &parts) {
            return DispatchOutcome::Page(Box::pin(page.reply()));
        }
        let raw = &*decode_unreserved(parts.uri.path());
        let found = ROUTE_TABLE.find(raw);
        let redirect_to = path::canonical_redirect(raw)
            .map(|redirect_to| redirect_location(&redirect_to, &parts));
        if let Some(redirect_to) = &redirect_to
            && !matches!(
                found,
                RouteMatch::Endpoint(Endpoint { body_type: BodyType::Value, .. }, _)
            )
        {
            return DispatchOutcome::Done(Reply::redirect(redirect_to));
        }
        let (endpoint, path_suffix) = match found {
            RouteMatch::Endpoint(endpoint, path_suffix) => (endpoint, path_suffix.to_owned()),
            RouteMatch::MissingSlash(path) => {
                return DispatchOutcome::Done(Reply::redirect(&redirect_location(path, &parts)));
            }
            RouteMatch::NotFound => {
                let text = match raw {
                    _ if raw.contains("/v1/") => UNKNOWN_ENDPOINT,
                    _ if web::is_ui_path(self, raw) => UI_DISABLED,
                    _ => NON_API_PATH_MESSAGE,
                };
                return DispatchOutcome::Done(HttpError::not_found(text).into());
            }
        };
        let allow = || endpoint.allow_header();
        if parts.method == Method::OPTIONS {
            return DispatchOutcome::Done(with_default_policy(
                self,
                Reply::empty_ok().with_header("allow", &allow()),
            ));
        }
        if !endpoint.allows(&parts.method) {
            let text = format!("method {} not allowed", parts.method);
            let rejection = Reply::from(HttpError::new(StatusCode::METHOD_NOT_ALLOWED, text));
            return DispatchOutcome::Done(with_default_policy(
                self,
                rejection.with_header("allow", &allow()),
            ));
        }
        if !self.allows_cross_origin()
            && let Err(rejection) = csrf::reject_cross_site_writes(&parts)
        {
            return DispatchOutcome::Done(with_default_policy(self, rejection.into()));
        }
        let (method, started) = (parts.method.clone(), Instant::now());
        let future = self
            .handle(endpoint, &path_suffix, redirect_to, parts, body)
            .unwrap_or_else(|failure| Box::pin(std::future::ready(Err(failure))));
        DispatchOutcome::Running { endpoint, method, started, future }
    }

    fn handle<B>(
        &self,
        endpoint: &'static Endpoint,
        path_suffix: &str,
        redirect_to: Option<String>,
        parts: Parts,
        body: B,
    ) -> Result<HandlerFuture, HttpError>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        self.check_rate_limit(endpoint, &parts.method, path_suffix)?;
        match path::decode_suffix(path_suffix) {
            Ok(decoded) => self.start_call(endpoint, decoded, redirect_to, parts, body),
            Err(PathError::Unprintable) if unprintable::is_accepted(endpoint, &parts.method) => {
                let decoded = decode_path(path_suffix).map_err(PathError::from)?;
                let handler = self.start_call(endpoint, decoded, redirect_to, parts, body)?;
                Ok(unprintable::reject_if_absent(endpoint, handler))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn start_call<B>(
        &self,
        endpoint: &'static Endpoint,
        path_suffix: String,
        redirect_to: Option<String>,
        parts: Parts,
        body: B,
    ) -> Result<HandlerFuture, HttpError>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        let params = Params::parse(parts.uri.query().unwrap_or_default())?;
        let aliases = &self.agent().startup_config().datacenter_aliases;
        let params = datacenter_alias::resolve(params, endpoint.path, aliases)?;
        let requested_tenancy = RequestedTenancy::parse(&params, &parts.headers)?;
        let token = token::find(&params, &parts.headers).map(|token| {
            if token.in_query {
                failures::notice!(
                    warn,
                    path = endpoint.path,
                    "request passed its token in the query string, which may be logged; use the X-Consul-Token header instead"
                );
            }
            token.secret
        });
        let cluster = self.agent().cluster();
        let caller = if cluster.acls_enabled() {
            self.agent().agent_tokens().caller(token)
        } else {
            Caller::Client(token)
        };
        // This handler checks the token itself, so that it can explain a denial.
        let is_standby_restore = matches!(endpoint.body_type, BodyType::Archive)
            && self.agent().server().is_some_and(|it| !it.standby().is_serving());
        let needs_identity = cluster.acls_enabled()
            && !is_standby_restore
            && (!endpoint.skips_token_check
                || subject::of_endpoint(endpoint.path, false) != Subject::Public);
        // A server that knows the token needs no help from the cluster to resolve it.
        let server = self.agent().server().filter(|_| needs_identity);
        let identity = server.and_then(|_| cluster.identify(&caller).ok());
        let is_resolved = !needs_identity || identity.is_some();
        let mut call = Call {
            api: self.clone(),
            method: parts.method,
            endpoint_path: endpoint.path,
            path_suffix,
            redirect_to,
            params,
            requested_tenancy,
            headers: parts.headers,
            address: parts.extensions.get::<ClientAddress>().map(|client| client.0.ip()),
            caller,
            tenancy_source: identity.filter(|it| it.supplies_tenancy()),
            assumed_tenancy: None,
            body: ReceivedBody::Complete(Bytes::new()),
            upload: None,
        };
        if is_resolved && !call.scope().may_be_unknown_here() {
            return Ok(Self::run_handler(endpoint, call, body));
        }
        Ok(Box::pin(async move {
            if !is_resolved {
                Box::pin(call.cluster().prepare(&call.caller)).await;
                call.tenancy_source = match call.cluster().identify(&call.caller) {
                    Ok(identity) => {
                        let source = identity.last_resolved();
                        let is_unknown = source.is_unresolved() && call.caller.token().is_some();
                        (is_unknown || source.supplies_tenancy()).then(|| Arc::clone(source))
                    }
                    Err(_) if endpoint.skips_token_check => None,
                    Err(error) => return Err(token_error(&call, error)),
                };
            }
            if call.scope().may_be_unknown_here() {
                call.cluster().refresh_tenancies().await;
            }
            if call.tenancy_source.as_ref().is_some_and(|it| it.is_unresolved()) {
                return Self::run_with_assumed_tenancy(endpoint, call, body).await;
            }
            Self::run_handler(endpoint, call, body).await
        }))
    }

    /// Runs the handler for an unresolved token, and verifies its tenancy if the outage has ended.
    fn run_with_assumed_tenancy<B>(
        endpoint: &'static Endpoint,
        mut call: Call,
        body: B,
    ) -> HandlerFuture
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        let assumed = Arc::new(AssumedTenancy::default());
        call.assumed_tenancy = Some(Arc::clone(&assumed));
        let api = call.api.clone();
        let caller = call.caller.clone();
        let replies = call.cluster().server_replies();
        let handler = Self::run_handler(endpoint, call, body);
        Box::pin(async move {
            let result = handler.await;
            let cluster = api.agent().cluster();
            if assumed.is_empty() || cluster.server_replies() == replies {
                return result;
            }
            cluster.prepare(&caller).await;
            let Ok(identity) = cluster.identify(&caller) else { return result };
            let is_withheld = if identity.is_unresolved() {
                // A token that supplies a tenancy finds nothing in the fallback.
                result.as_ref().is_ok_and(|reply| {
                    reply.status == StatusCode::NOT_FOUND
                        || matches!(reply.body.trim_ascii(), b"[]" | b"{}" | b"null")
                })
            } else {
                assumed
                    .is_wrong_for(&identity, api.agent().startup_config().node.partition.as_str())
            };
            if is_withheld { Err(AssumedTenancy::error()) } else { result }
        })
    }

    /// Receives the request's body, if it has one, and runs the endpoint's handler.
    fn run_handler<B>(endpoint: &'static Endpoint, mut call: Call, body: B) -> HandlerFuture
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        if call.method == Method::GET {
            return (endpoint.handler)(call);
        }
        let Some(limit) = call.api.body_limit(endpoint) else {
            call.upload = Some(Box::new(Upload::new(body)));
            return (endpoint.handler)(call);
        };
        Box::pin(async move {
            let content_length =
                body.size_hint().upper().and_then(|size| usize::try_from(size).ok());
            let admit =
                large_body::admit(&call, endpoint.body_type, content_length.unwrap_or(limit));
            call.body = receive(body, limit, admit).await?;
            (endpoint.handler)(call).await
        })
    }

    /// Returns the maximum size of a buffered body, in bytes, or `None` if the handler streams the
    /// body.
    fn body_limit(&self, endpoint: &Endpoint) -> Option<usize> {
        let limits = &self.agent().config().limits;
        let limit = match endpoint.body_type {
            BodyType::Object => return Some(MAX_JSON_BYTES),
            BodyType::Archive => return None,
            BodyType::Value => limits.kv_max_value_size,
            BodyType::Transaction => limits.txn_max_req_len,
        };
        Some(usize::try_from(limit).unwrap_or(usize::MAX))
    }
}

/// Returns the error for a token that does not resolve. It explains one that this host has rotated.
fn token_error(call: &Call, error: RpcError) -> HttpError {
    let is_rotated = matches!(error, RpcError::TokenNotFound { .. })
        && call.caller.token().is_some_and(|it| call.api.agent().agent_tokens().was_rotated(it));
    let mut error = HttpError::from(error);
    if is_rotated {
        error.text.push_str(
            ": this host has rotated the token; use the current one or a separate token. To stop \
             scheduled rotations, set agent_ca.token_rotation_period = \"0s\"",
        );
    }
    error
}

/// Builds a redirect target from `path` and the request's query string.
fn redirect_location(path: &str, parts: &Parts) -> String {
    // Browsers treat a backslash as a slash, and a leading `//` as the start of a host name.
    let path = path.replace('\\', "%5C");
    match parts.uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    }
}
