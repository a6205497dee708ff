//! Routes a request to its handler.
//!
//! UI pages are matched first. For API paths the steps are: redirect non-canonical paths, find the
//! endpoint, check the method, reject cross-site writes, apply the rate limit, parse the query
//! string and tenancy, resolve the token, and read the body within its size limit.

pub(crate) mod audit;
mod csrf;
mod large_body;
pub(crate) mod logged_path;
pub(crate) mod rate_limit;

use std::{pin::Pin, time::Instant};

use bytes::Bytes;
use http::{Method, Request, StatusCode, request::Parts};
use hyper::body::Body;
use metrics::Series;
use model::{Caller, acl::DefaultPolicy};

use self::audit::ClientAddress;
use crate::{
    api::HttpApi,
    call::Call,
    endpoint::{Answering, Endpoint, Found, Takes, UNKNOWN},
    error::Failure,
    request::{
        body::{MAX_JSON, Received, receive},
        tenancy::Asked,
        token,
        upload::Upload,
    },
    response::reply::Reply,
    routes::{TABLE, debug, root::UI_OFF},
    uri::{path, percent::unescaped_names, query::Params},
    web,
};

const POLICY: &str = "x-consul-default-acl-policy";
const UNKNOWN_OUTSIDE: &str =
    "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'\n";

/// The outcome of routing a request.
pub(crate) enum Dispatched {
    /// The response is already complete.
    Done(Reply),
    /// The web UI is rendering a page.
    Page(Pin<Box<dyn Future<Output = Reply> + Send>>),
    /// An endpoint's handler is running.
    Working { endpoint: &'static Endpoint, method: Method, began: Instant, work: Answering },
}

impl Dispatched {
    /// Waits for the response, which still lacks the headers common to all responses.
    pub(crate) async fn reply(self, api: &HttpApi) -> Reply {
        match self {
            Self::Done(reply) => reply,
            Self::Page(work) => work.await,
            Self::Working { endpoint, method, began, work } => {
                let done = work.await;
                let methods = endpoint.methods.iter();
                let method = methods.copied().find(|one| *one == method.as_str()).unwrap_or("");
                let series = Series::of_request(method, endpoint.path);
                let took = began.elapsed();
                api.agent().metrics().measure(series, took);
                debug::trace_request(method, endpoint.path, took);
                with_policy(api, done.unwrap_or_else(Reply::from))
            }
        }
    }
}

/// Adds the `X-Consul-Default-ACL-Policy` header, even if ACLs are disabled.
fn with_policy(api: &HttpApi, reply: Reply) -> Reply {
    let policy = api.agent().first_config().acl.default_policy;
    reply.with_header(POLICY, if policy == DefaultPolicy::Allow { "allow" } else { "deny" })
}

impl HttpApi {
    /// Routes a request and creates its handler's future.
    pub(crate) fn dispatch<B>(&self, request: Request<B>) -> Dispatched
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        let (parts, body) = request.into_parts();
        if let Some(page) = web::visit(self, &parts) {
            return Dispatched::Page(Box::pin(page.reply()));
        }
        let raw = &*unescaped_names(parts.uri.path());
        let found = TABLE.find(raw);
        let clean = path::cleaned(raw).map(|clean| location(&clean, &parts));
        if let Some(clean) = &clean
            && !matches!(found, Found::Endpoint(Endpoint { takes: Takes::Value, .. }, _))
        {
            return Dispatched::Done(Reply::moved(clean));
        }
        let (endpoint, rest) = match found {
            Found::Endpoint(endpoint, rest) => (endpoint, rest.to_owned()),
            Found::Slash(path) => return Dispatched::Done(Reply::moved(&location(path, &parts))),
            Found::Nothing => {
                let text = match raw {
                    _ if raw.contains("/v1/") => UNKNOWN,
                    _ if web::is_address(self, raw) => UI_OFF,
                    _ => UNKNOWN_OUTSIDE,
                };
                return Dispatched::Done(Failure::not_found(text).into());
            }
        };
        let allow = || endpoint.allow();
        if parts.method == Method::OPTIONS {
            return Dispatched::Done(with_policy(
                self,
                Reply::done().with_header("allow", &allow()),
            ));
        }
        if !endpoint.allows(&parts.method) {
            let text = format!("method {} not allowed", parts.method);
            let refusal = Reply::from(Failure::new(StatusCode::METHOD_NOT_ALLOWED, text));
            return Dispatched::Done(with_policy(self, refusal.with_header("allow", &allow())));
        }
        if !self.welcomes_other_sites()
            && let Err(refusal) = csrf::refuse_writes(&parts)
        {
            return Dispatched::Done(with_policy(self, refusal.into()));
        }
        let (method, began) = (parts.method.clone(), Instant::now());
        let work = self
            .handle(endpoint, &rest, clean, parts, body)
            .unwrap_or_else(|failure| Box::pin(std::future::ready(Err(failure))));
        Dispatched::Working { endpoint, method, began, work }
    }

    fn handle<B>(
        &self,
        endpoint: &'static Endpoint,
        rest: &str,
        clean: Option<String>,
        parts: Parts,
        body: B,
    ) -> Result<Answering, Failure>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        self.limit_rate(endpoint, &parts.method, rest)?;
        let rest = path::rest(rest)?;
        let params = Params::parse(parts.uri.query().unwrap_or_default())?;
        let asked = Asked::of(&params, &parts.headers)?;
        let token = token::find(&params, &parts.headers).map(|token| {
            if token.in_query {
                tracing::warn!(
                    path = endpoint.path,
                    "a request has its token in the query string, where logs may show it; use the X-Consul-Token header"
                );
            }
            token.secret
        });
        let cluster = self.agent().cluster();
        let caller = match cluster.has_access_control() {
            true => self.agent().own_tokens().caller(token),
            false => Caller::Client(token),
        };
        if cluster.has_access_control() && !endpoint.is_open {
            cluster.identify(&caller)?;
        }
        let mut call = Call {
            api: self.clone(),
            method: parts.method,
            rest,
            clean,
            params,
            asked,
            headers: parts.headers,
            address: parts.extensions.get::<ClientAddress>().map(|client| client.0.ip()),
            caller,
            body: Received::Whole(Bytes::new()),
            upload: None,
        };
        if call.method == Method::GET {
            return Ok((endpoint.handler)(call));
        }
        let Some(limit) = self.body_limit(endpoint) else {
            call.upload = Some(Box::new(Upload::new(body)));
            return Ok((endpoint.handler)(call));
        };
        Ok(Box::pin(async move {
            let announced = body.size_hint().upper().and_then(|size| usize::try_from(size).ok());
            let admit = large_body::admit(&call, endpoint.takes, announced.unwrap_or(limit));
            call.body = receive(body, limit, admit).await?;
            (endpoint.handler)(call).await
        }))
    }

    /// Maximum size of a body that is read into memory. `None` if the handler streams it.
    fn body_limit(&self, endpoint: &Endpoint) -> Option<usize> {
        let limits = &self.agent().config().limits;
        let limit = match endpoint.takes {
            Takes::Object => return Some(MAX_JSON),
            Takes::Archive => return None,
            Takes::Value => limits.kv_max_value_size,
            Takes::Transaction => limits.txn_max_req_len,
        };
        Some(usize::try_from(limit).unwrap_or(usize::MAX))
    }
}

/// Builds a redirect target from `path` and the request's query string.
fn location(path: &str, parts: &Parts) -> String {
    // Browsers treat a backslash as a slash, and a leading `//` as the start of a host name.
    let path = path.replace('\\', "%5C");
    match parts.uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path,
    }
}
