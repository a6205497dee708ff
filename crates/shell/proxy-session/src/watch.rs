//! Follows the agent's stream of proxy configuration, reconnecting for as long as the agent is
//! unreachable.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::Method;
use mesh::plan::{DeltaCodec, Message, StreamError, Update};
use proxy::Counters;
use serde_json::Value;
use throttle::{Backoff, jitter};
use tokio::time::{sleep, timeout};

use crate::agent_client::AgentClient;
use crate::errors::{ApiError, LastError};
use crate::older_agent::OlderAgent;
use crate::transport::{ApiRequest, Lines};

/// Time after which a silent agent is considered unreachable.
const SILENCE_TIMEOUT: Duration = Message::HEARTBEAT_INTERVAL.saturating_mul(6);
/// Retry delays while the agent is down. They are short, because a refused connection costs the
/// agent nothing.
const RECONNECT_BACKOFF: Backoff = Backoff::from_millis(100, 500);
/// Retry delays while the agent responds with errors.
const ERROR_BACKOFF: Backoff = Backoff::from_millis(100, 5_000);
const NO_CONFIGURATION: &str = "the agent has no configuration for this proxy and token, and waits \
    for a server or for the certificate authority; run `consul doctor`";

/// A response of the agent that the proxy must react to.
#[derive(Debug)]
pub(crate) enum Event {
    Update(Update),
    TokenRejected,
    NotRegistered,
}

pub(crate) struct ConfigWatch<'c> {
    client: AgentClient<'c>,
    path: String,
    /// Request body. If set, the stream is opened with `POST` instead of `GET`.
    body: Option<Value>,
    stream: Option<Box<dyn Lines>>,
    codec: DeltaCodec,
    /// The random number that names the latest stream, and the number of updates read from it.
    position: (u64, u64),
    /// `true` if a stream has delivered an update since the last error. A denial is then retried
    /// at once on a new stream, because the token may have been rotated.
    has_update: bool,
    /// `true` once any stream has delivered a configuration, with its leaf certificates.
    is_configured: bool,
    /// `true` once another process has taken over, which alone decides the proxy's health.
    pub(crate) is_retired: bool,
    /// `true` while the stream comes from an agent that ignores `is_retired`.
    has_outdated_agent: Arc<AtomicBool>,
    older_agent: OlderAgent,
    /// Delay before the next attempt.
    backoff: Duration,
    last_error: LastError,
    counters: Arc<Counters>,
}

impl<'c> ConfigWatch<'c> {
    pub(crate) fn new(
        client: AgentClient<'c>,
        path: String,
        body: Option<Value>,
        counters: Arc<Counters>,
        has_outdated_agent: Arc<AtomicBool>,
    ) -> Self {
        let (position, backoff, last_error) = Default::default();
        let proxy_id = path.split_once("/proxy-config/").map(|(_, id)| id);
        let older_agent = OlderAgent::new(proxy_id);
        Self {
            client,
            path,
            body,
            stream: None,
            codec: DeltaCodec::default(),
            position,
            has_update: false,
            is_configured: false,
            is_retired: false,
            has_outdated_agent,
            older_agent,
            backoff,
            last_error,
            counters,
        }
    }

    pub(crate) const fn position(&self) -> (u64, u64) {
        self.position
    }

    /// Closes the stream, so that the next update is complete and proves that the token is valid.
    pub(crate) fn restart(&mut self) {
        self.stream = None;
    }

    /// Waits for the next event. Retries on all errors.
    pub(crate) async fn next(&mut self) -> Event {
        let mut has_warned = false;
        loop {
            let error = match self.read().await {
                Ok(Message::Heartbeat) => {
                    if !self.is_configured && !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("no port is open yet: {NO_CONFIGURATION}");
                        self.counters.set_config_error(Some(NO_CONFIGURATION.to_owned()));
                    }
                    continue;
                }
                Ok(Message::Update(mut update)) => {
                    if let Some(plan) = &mut update.plan {
                        self.older_agent.protect(plan);
                    }
                    (self.has_update, self.backoff) = (true, Duration::ZERO);
                    self.position.1 += 1;
                    self.is_configured = true;
                    if self.last_error.clear() {
                        tracing::info!("reconnected to the agent; following its configuration");
                    }
                    self.counters.set_config_error(None);
                    return Event::Update(update);
                }
                // Open a new stream before reporting a denial, because the token may have been
                // rotated.
                Ok(Message::Error(StreamError::Denied(_) | StreamError::UnknownToken(_)))
                    if self.has_update =>
                {
                    (self.stream, self.has_update) = (None, false);
                    match self.open().await {
                        Ok(()) => continue,
                        Err(error) => {
                            self.record(&error);
                            return Event::TokenRejected;
                        }
                    }
                }
                Ok(Message::Error(StreamError::Denied(body) | StreamError::UnknownToken(body))) => {
                    ApiError::Status { code: 403, body }
                }
                Ok(Message::Error(StreamError::NotRegistered(body))) => {
                    ApiError::Status { code: 404, body }
                }
                Err(error) => error,
            };
            self.record(&error);
            match error {
                _ if error.is_auth_error() => return Event::TokenRejected,
                ApiError::Status { code: 404, .. } => return Event::NotRegistered,
                _ => {}
            }
        }
    }

    fn record(&mut self, error: &ApiError) {
        if let Some(line) = self.last_error.record(error) {
            tracing::warn!("failed to read the proxy's configuration; retrying: {line}");
            self.counters.set_config_error(Some(line));
        }
        let policy = match error {
            ApiError::Transport { .. } | ApiError::Status { code: 503, .. } => RECONNECT_BACKOFF,
            _ => ERROR_BACKOFF,
        };
        (self.stream, self.has_update) = (None, false);
        self.has_outdated_agent.store(false, Ordering::Relaxed);
        self.backoff = policy.after(self.backoff);
    }

    async fn read(&mut self) -> Result<Message, ApiError> {
        // A new stream starts with the whole plan, to which the changed setting then applies.
        if self.stream.is_some() && self.older_agent.is_read_due() && self.read_setting().await? {
            self.stream = None;
        }
        if self.stream.is_none() {
            // Add jitter so that the proxies on one host do not retry in lockstep.
            sleep(jitter(self.backoff, 0.5..1.0, rand::random())).await;
            self.open().await?;
        }
        let line = match &mut self.stream {
            Some(stream) => timeout(SILENCE_TIMEOUT, stream.next_line(Message::MAX_BYTES)).await,
            None => Ok(Ok(None)),
        };
        let line = line.map_err(|_| self.interrupted("timed out"))??;
        let line = line.ok_or_else(|| self.interrupted("the agent closed the stream"))?;
        // A delta that does not apply is an error, so the stream is replaced and the update is not
        // counted.
        self.codec.decode(&line).map_err(|error| ApiError::Decode(error.to_string()))
    }

    async fn open(&mut self) -> Result<(), ApiError> {
        let key = rand::random::<u64>();
        self.position = (key, 0);
        self.codec = DeltaCodec::default();
        let key = key.to_string();
        let request = match &self.body {
            None => ApiRequest::new(Method::GET, &self.path)
                .query("version", env!("CARGO_PKG_VERSION"))
                .query("stream", &key),
            Some(body) => ApiRequest::new(Method::POST, &self.path).json(body),
        };
        // Ask for deltas. An agent of release 0.3.0 ignores this parameter and sends whole lists.
        let request = request.query("deltas", "1");
        // Without this, the agent closes the listeners with named ports or `caller_header`.
        let request = request.query("ports", "1");
        let request = if self.is_configured { request.query("resumed", "1") } else { request };
        let request = if self.is_retired { request.query("retired", "1") } else { request };
        let opening = self.client.with_current_token(|client| client.open_stream(&request));
        let stream = timeout(SILENCE_TIMEOUT, opening).await;
        let stream = stream.map_err(|_| self.interrupted("timed out"))??;
        self.has_outdated_agent
            .store(!stream.has_header(Message::RELOAD_HEADER), Ordering::Relaxed);
        if stream.has_header(Message::PORTS_HEADER) {
            self.older_agent.forget();
        } else {
            self.read_setting().await?;
        }
        self.stream = Some(stream);
        Ok(())
    }

    /// Reads `caller_header` from an older agent. Returns `true` if it has changed.
    async fn read_setting(&mut self) -> Result<bool, ApiError> {
        let reading = self.older_agent.read(self.client.transport());
        let result = timeout(SILENCE_TIMEOUT, reading).await;
        result.map_err(|_| self.interrupted("timed out"))?
    }

    fn interrupted(&self, reason: &str) -> ApiError {
        let method = if self.body.is_some() { "Post" } else { "Get" }.to_owned();
        ApiError::Transport { method, url: self.path.clone(), reason: reason.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;
    use std::rc::Rc;
    use std::vec::IntoIter;

    use bytes::Bytes;
    use mesh::plan::{
        Authorization, Cluster, Discovery, Endpoint, Endpoints, EndpointsQuery, Health, Http,
        Protocol,
    };
    use serde_json::json;

    use super::*;
    use crate::errors::SessionError;
    use crate::transport::{Pending, Transport};

    /// An agent that responds with prepared streams.
    struct FakeAgent(RefCell<Vec<FakeStream>>);

    struct FakeStream(IntoIter<Vec<u8>>);

    impl Transport for FakeAgent {
        fn send(&self, _: &ApiRequest<'_>) -> Pending<'_, Bytes> {
            Box::pin(ready(Err(ApiError::Status { code: 404, body: String::new() })))
        }

        fn open_stream(&self, request: &ApiRequest<'_>) -> Pending<'_, Box<dyn Lines>> {
            assert!(request.query.contains(&("deltas", "1")));
            let stream: Box<dyn Lines> = Box::new(self.0.borrow_mut().remove(0));
            Box::pin(ready(Ok(stream)))
        }

        fn close_idle_connection(&self) {}
    }

    impl Lines for FakeStream {
        fn has_header(&self, _: &str) -> bool {
            false
        }

        fn next_line(&mut self, _: usize) -> Pending<'_, Option<Vec<u8>>> {
            Box::pin(ready(Ok(self.0.next())))
        }
    }

    fn update(count: u16) -> Update {
        let health = Health::Healthy;
        let endpoint =
            |port| Endpoint { address: "h".into(), port, weight: 1, health, locality: None };
        let found = Endpoints::new((0..count).map(endpoint).collect(), None);
        Update { endpoints: vec![(EndpointsQuery::Servers, Arc::new(found))], ..Update::default() }
    }

    /// The first stream loses a delta. The second has whole lists, as from an agent of 0.3.0.
    fn connect() -> Result<Box<dyn Transport>, SessionError> {
        let message = |count| Message::Update(update(count));
        let mut codec = DeltaCodec::default();
        let mut lossy =
            Vec::from_iter((5..9).map(|it| codec.encode_with_keys(&message(it)).unwrap()));
        lossy.remove(2);
        let whole = Vec::from_iter((8..10).map(|it| message(it).encode_with_keys().unwrap()));
        let streams = vec![FakeStream(lossy.into_iter()), FakeStream(whole.into_iter())];
        Ok(Box::new(FakeAgent(RefCell::new(streams))))
    }

    #[tokio::test(start_paused = true)]
    async fn lost_delta_opens_a_new_stream_and_is_never_acknowledged() {
        let client = AgentClient::new(&connect).unwrap();
        let mut watch =
            ConfigWatch::new(client, String::new(), None, Arc::default(), Arc::default());
        for (count, position) in [(5, 1), (6, 2), (8, 1), (9, 2)] {
            let Event::Update(received) = watch.next().await else { panic!("no update") };
            assert_eq!((received, watch.position().1), (update(count), position));
        }
    }

    /// An agent of 0.6.0 whose streams have one plan and then only heartbeats.
    struct ReleasedAgent(Rc<RefCell<Option<Value>>>);

    struct Heartbeats(Option<Vec<u8>>);

    impl Transport for ReleasedAgent {
        fn send(&self, request: &ApiRequest<'_>) -> Pending<'_, Bytes> {
            assert_eq!(request.path, "/v1/agent/service/web");
            let registration = |config: &Value| json!({"Proxy": {"Config": config}}).to_string();
            let body = self.0.borrow().as_ref().map(registration).map(Bytes::from);
            Box::pin(ready(body.ok_or(ApiError::Status { code: 403, body: String::new() })))
        }

        fn open_stream(&self, request: &ApiRequest<'_>) -> Pending<'_, Box<dyn Lines>> {
            assert!(request.query.contains(&("ports", "1")));
            let line = json!({"Update": {"Plan": released_plan()}}).to_string();
            let stream: Box<dyn Lines> = Box::new(Heartbeats(Some(line.into_bytes())));
            Box::pin(ready(Ok(stream)))
        }

        fn close_idle_connection(&self) {}
    }

    impl Lines for Heartbeats {
        fn has_header(&self, _: &str) -> bool {
            false
        }

        fn next_line(&mut self, _: usize) -> Pending<'_, Option<Vec<u8>>> {
            Box::pin(async {
                if self.0.is_none() {
                    tokio::time::advance(Message::HEARTBEAT_INTERVAL).await;
                }
                Ok(self.0.take().or_else(|| Message::Heartbeat.encode_with_keys().ok()))
            })
        }
    }

    fn released_plan() -> Value {
        let authorization = Authorization {
            destination: model::intention::Service::in_default_tenancy("web"),
            rules: Vec::new(),
            default: mesh::DefaultPolicy::Explicit(true),
            jwt_providers: Vec::new(),
        };
        let http = Http::new(Protocol::Http, "public".into(), "public".into(), Vec::new());
        let chain = json!({
            "Matching": "Any", "Authorization": authorization, "StatPrefix": "public",
            "Forwarding": {"Http": http},
        });
        let listener = json!({
            "Name": "public", "Address": {"Address": "::", "Port": 1}, "Direction": "Inbound",
            "FilterChains": [chain], "HandshakeTimeout": Duration::ZERO,
            "BalancesConnections": false,
        });
        let application = Discovery::Application(mesh::ApplicationAddress::Unix("/app".into()));
        let cluster = Cluster::new("app".into(), application);
        let trust = mesh::Trust::default();
        json!({
            "Kind": "Sidecar", "Service": "web", "Tenancy": model::Tenancy::default(),
            "Datacenter": "dc1", "Trust": trust, "Tls": {}, "Listeners": [listener],
            "Clusters": {"local_app": cluster}, "AccessLogs": {}, "Warnings": [],
        })
    }

    #[tokio::test(start_paused = true)]
    async fn public_listener_is_closed_while_an_older_agent_has_the_caller_header() {
        serde_json::from_value::<mesh::plan::Plan>(released_plan()).unwrap();
        let config = Rc::new(RefCell::new(None));
        let connect = || -> Result<Box<dyn Transport>, SessionError> {
            Ok(Box::new(ReleasedAgent(Rc::clone(&config))))
        };
        let client = AgentClient::new(&connect).unwrap();
        let path = "/v1/agent/connect/proxy-config/web".to_owned();
        let mut watch = ConfigWatch::new(client, path, None, Arc::default(), Arc::default());
        for (registered, is_closed) in [
            (Some(json!({})), false),
            (Some(json!({"caller_header": true})), true),
            (Some(json!({"caller_header": false})), false),
            (None, false),
        ] {
            config.replace(registered);
            let event = timeout(SILENCE_TIMEOUT, watch.next()).await.unwrap();
            let Event::Update(Update { plan: Some(plan), .. }) = event else { panic!("{event:?}") };
            assert_eq!(plan.listeners[0].filter_chains[0].is_closed(), is_closed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn agent_without_the_reload_header_is_outdated_until_it_disconnects() {
        let client = AgentClient::new(&connect).unwrap();
        let mut watch =
            ConfigWatch::new(client, String::new(), None, Arc::default(), Arc::default());
        watch.next().await;
        assert!(watch.has_outdated_agent.load(Ordering::Relaxed));
        let error = watch.interrupted("the agent closed the stream");
        watch.record(&error);
        assert!(!watch.has_outdated_agent.load(Ordering::Relaxed));
    }
}
