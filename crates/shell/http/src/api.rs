//! The entry point of the HTTP API, and the state shared by all requests of one listener.

use std::sync::Arc;

use agent::Agent;
use bytes::Bytes;
use failures::Failure;
use futures_util::future::Either;
use http::{HeaderName, HeaderValue, Request, Response, header::VARY};
use hyper::body::Body;

use crate::{
    live_views::LiveViews,
    request::{body_budget::BodyBudgets, read_options::WaitLimits},
    response::{cached::CachedQueries, gzip, reply::ReplyBody},
};

/// The HTTP API of one agent. Clones share their state.
#[derive(Clone, Debug)]
pub struct HttpApi {
    shared: Arc<SharedState>,
}

#[derive(Debug)]
struct SharedState {
    agent: Agent,
    wait_limits: WaitLimits,
    cached_queries: CachedQueries,
    views: LiveViews,
    body_budgets: BodyBudgets,
    response_headers: Vec<(HeaderName, HeaderValue)>,
}

impl HttpApi {
    /// Creates the API for a plaintext listener. Blocking queries fail once the agent stops.
    pub fn new(agent: Agent) -> Self {
        Self::with_scheme("http", agent)
    }

    /// Like [`Self::new`], for a TLS listener.
    pub fn over_tls(agent: Agent) -> Self {
        Self::with_scheme("https", agent)
    }

    fn with_scheme(scheme: &'static str, agent: Agent) -> Self {
        agent.cluster().serve_pages::<ui::Page>();
        let config = agent.config();
        let wait_limits = WaitLimits {
            default: config.default_query_time,
            max: config.max_query_time,
            use_cache: config.http_use_cache,
            discovery_max_stale: config.discovery_max_stale,
        };
        let translate_header =
            config.translate_wan_addrs.then_some(("x-consul-translate-addresses", "true"));
        let configured = config.response_headers.iter().map(|(name, value)| (&**name, &**value));
        let response_headers = translate_header
            .into_iter()
            .chain(configured)
            .filter_map(|(name, value)| parse_header(name, value))
            .collect();
        let shared = Arc::new(SharedState {
            wait_limits,
            cached_queries: CachedQueries::default(),
            views: LiveViews::new(scheme),
            body_budgets: BodyBudgets::default(),
            response_headers,
            agent,
        });
        let metrics = shared.agent.metrics();
        metrics.register_cache("cached_queries", &shared, |shared| shared.cached_queries.size());
        Self { shared }
    }

    /// Handles one request. Errors become error responses.
    ///
    /// The future is kept small because a blocking query holds it for minutes: it retains only the
    /// parts of the request that the response needs.
    pub fn respond<B>(
        &self,
        request: Request<B>,
    ) -> impl Future<Output = Response<ReplyBody>> + Send + use<B>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        match self.unresolved_auditor(&request) {
            None => Either::Left(self.respond_now(request)),
            Some(caller) => {
                let api = self.clone();
                Either::Right(Box::pin(async move {
                    api.agent().cluster().prepare(&caller).await;
                    api.respond_now(request).await
                }))
            }
        }
    }

    fn respond_now<B>(
        &self,
        request: Request<B>,
    ) -> impl Future<Output = Response<ReplyBody>> + Send + use<B>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        let compress = gzip::is_accepted(request.headers());
        let (method, path) = (request.method().clone(), self.logged_path(&request));
        let audit_guard = self.begin_audit(&request, &path);
        let dispatched = self.dispatch(request);
        let api = self.clone();
        async move {
            let mut reply = dispatched.into_reply(&api).await;
            // The query string is omitted because it may contain a token.
            tracing::debug!(
                %method,
                path = &*path.redacted(),
                status = reply.status.as_u16(),
                "request finished"
            );
            if let Some(mut audit_guard) = audit_guard {
                audit_guard.set_status(reply.status.as_u16());
            }
            for (name, value) in &api.shared.response_headers {
                reply.headers.insert(name, value.clone());
            }
            // Append, because the configured headers may include `Vary`.
            reply.headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
            if compress {
                gzip::compress(&mut reply);
            }
            reply.into_response()
        }
    }

    pub(crate) fn agent(&self) -> &Agent {
        &self.shared.agent
    }

    /// Returns `true` if the operator has permitted cross-origin requests by configuring an
    /// `Access-Control-Allow-Origin` response header.
    pub(crate) fn allows_cross_origin(&self) -> bool {
        let mut headers = self.shared.response_headers.iter();
        headers.any(|(name, _)| name == http::header::ACCESS_CONTROL_ALLOW_ORIGIN)
    }

    pub(crate) fn wait_limits(&self) -> WaitLimits {
        self.shared.wait_limits
    }

    /// Returns the tracker of recent `?cached` queries.
    pub(crate) fn cached_queries(&self) -> &CachedQueries {
        &self.shared.cached_queries
    }

    /// Returns the live views of open UI pages.
    pub(crate) fn views(&self) -> &LiveViews {
        &self.shared.views
    }

    /// Returns the per-client memory budgets for request bodies.
    pub(crate) fn body_budgets(&self) -> &BodyBudgets {
        &self.shared.body_budgets
    }

    /// Resolves when the agent stops.
    pub(crate) async fn stopping(&self) {
        self.agent().stopping().cancelled().await;
    }
}

/// Parses an entry of `http_config.response_headers`. Logs a warning and returns `None` if it is
/// invalid.
fn parse_header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    match (name.parse(), value.as_bytes().try_into()) {
        (Ok(name), Ok(value)) => Some((name, value)),
        _ => {
            failures::raise!(
                warn,
                Failure::Startup,
                name,
                header = name,
                "ignoring invalid header in http_config.response_headers"
            );
            None
        }
    }
}
