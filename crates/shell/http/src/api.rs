//! What all requests of one listener share.

use std::sync::Arc;

use agent::Agent;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, Response, header::VARY};
use hyper::body::Body;

use crate::{
    live_views::Views,
    request::{body_budget::BodyBudgets, read_options::WaitLimits},
    response::{cached::Questions, gzip, reply::ReplyBody},
};

/// The HTTP API of one agent. Clones share it.
#[derive(Clone, Debug)]
pub struct HttpApi {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    agent: Agent,
    waits: WaitLimits,
    questions: Questions,
    views: Views,
    body_budgets: BodyBudgets,
    response_headers: Vec<(HeaderName, HeaderValue)>,
}

impl HttpApi {
    /// The API of `agent`. Once the agent stops, blocked reads end with an error.
    pub fn new(agent: Agent) -> Self {
        Self::over("http", agent)
    }

    /// The same for clients that come over TLS.
    pub fn over_tls(agent: Agent) -> Self {
        Self::over("https", agent)
    }

    fn over(scheme: &'static str, agent: Agent) -> Self {
        let config = agent.config();
        let waits = WaitLimits {
            default: config.default_query_time,
            longest: config.max_query_time,
            use_cache: config.http_use_cache,
        };
        let translates =
            config.translate_wan_addrs.then_some(("x-consul-translate-addresses", "true"));
        let typed = config.response_headers.iter().map(|(name, value)| (&**name, &**value));
        let response_headers = translates
            .into_iter()
            .chain(typed)
            .filter_map(|(name, value)| header(name, value))
            .collect();
        Self {
            shared: Arc::new(Shared {
                waits,
                questions: Questions::default(),
                views: Views::new(scheme),
                body_budgets: BodyBudgets::default(),
                response_headers,
                agent,
            }),
        }
    }

    /// Answers one request. Never fails: what goes wrong is an answer too.
    ///
    /// The future is small, because a blocked reader keeps it for minutes: it holds nothing of the
    /// request but what is needed for the answer.
    pub fn answer<B>(
        &self,
        request: Request<B>,
    ) -> impl Future<Output = Response<ReplyBody>> + Send + use<B>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        let compress = gzip::is_accepted(request.headers());
        let (method, path) = (request.method().clone(), self.logged_path(&request));
        let audited = self.audit(&request, &path);
        let dispatched = self.dispatch(request);
        let api = self.clone();
        async move {
            let mut reply = dispatched.reply(&api).await;
            // Without the query string: there may be a token in it.
            tracing::debug!(%method, path, status = reply.status.as_u16(), "request finished");
            if let Some(mut audited) = audited {
                audited.end(reply.status.as_u16());
            }
            for (name, value) in &api.shared.response_headers {
                reply.headers.insert(name, value.clone());
            }
            // The operator's headers may have a `Vary` of their own.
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

    /// Whether the operator lets pages of other web sites use the API.
    pub(crate) fn welcomes_other_sites(&self) -> bool {
        let mut headers = self.shared.response_headers.iter();
        headers.any(|(name, _)| name == http::header::ACCESS_CONTROL_ALLOW_ORIGIN)
    }

    pub(crate) fn waits(&self) -> WaitLimits {
        self.shared.waits
    }

    /// What was asked with `?cached`.
    pub(crate) fn questions(&self) -> &Questions {
        &self.shared.questions
    }

    /// What open pages of the web UI show.
    pub(crate) fn views(&self) -> &Views {
        &self.shared.views
    }

    /// The memory that clients' request bodies hold.
    pub(crate) fn body_budgets(&self) -> &BodyBudgets {
        &self.shared.body_budgets
    }

    /// Resolves when the agent stops.
    pub(crate) async fn stopping(&self) {
        self.agent().stopping().cancelled().await;
    }
}

/// A header of `http_config.response_headers`; one that cannot be sent is left out with a warning.
fn header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    match (name.parse(), value.parse()) {
        (Ok(name), Ok(value)) => Some((name, value)),
        _ => {
            tracing::warn!(header = name, "http_config.response_headers: no valid HTTP header");
            None
        }
    }
}
