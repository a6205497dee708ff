//! One request and its response, from the checks on the request to the head of the response.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use http::{
    HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
    header::{CONNECTION, CONTENT_LENGTH, EXPECT, SET_COOKIE, TE, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
};
use http_body_util::{Either, Full};
use hyper::{
    body::{Body, Incoming},
    upgrade::OnUpgrade,
};
use mesh::request::{GrpcFraming, is_grpc, remove_hop_by_hop, sanitize, sanitize_as_root};
use model::mesh::traffic::Reason;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    backlog::{Backlogs, ReceivedBody},
    call::Call,
    client::Client,
    deadline::Deadline,
    logged::{self, LoggedBody},
    opaque::may_relay,
    pool::Pool,
    reply::LocalReply,
    request_body::{BodySource, CONTINUE, MAX_RESEND_BYTES, MAX_RETRY_BYTES},
    response_body::{Activity, ForwardedBody, ResponseBody},
    tunnel::Tunnel,
    upstream::Delivery,
};
use crate::{
    access_log::Record,
    chain::{Chain, ChainHandle},
    connection::ConnectionContext,
    dialer::Dialer,
    http_rules::HttpRules,
};

/// The state that the requests of one client connection share.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) client: Client,
    pub(super) chain: ChainHandle,
    pub(super) connections: ConnectionContext,
    pub(super) activity: Activity,
    pub(super) backlogs: Arc<Backlogs>,
    /// Signals that the connection should close once its requests have finished.
    pub(super) closing: Notify,
    has_served_http1: AtomicBool,
    is_closing: AtomicBool,
    dialer: Arc<Dialer>,
    pool: Arc<Pool>,
    tunnel: Mutex<Option<Box<Tunnel>>>,
}

impl Session {
    pub(super) fn new(
        client: Client,
        chain: ChainHandle,
        dialer: Arc<Dialer>,
        pool: Arc<Pool>,
        connections: ConnectionContext,
    ) -> Self {
        Self {
            client,
            chain,
            connections,
            activity: Activity::default(),
            backlogs: Arc::default(),
            closing: Notify::new(),
            has_served_http1: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            dialer,
            pool,
            tunnel: Mutex::default(),
        }
    }

    /// Adds `Connection: close` to further responses. Returns `false` unless they are HTTP/1.
    pub(super) fn close_after_next_response(&self) -> bool {
        let is_http1 = self.has_served_http1.load(Relaxed);
        self.is_closing.store(is_http1, Relaxed);
        is_http1
    }

    pub(super) fn take_tunnel(&self) -> Option<Box<Tunnel>> {
        self.tunnel.lock().take()
    }

    pub(super) async fn respond(
        &self,
        request: Request<Incoming>,
        record: Record,
    ) -> Response<LoggedBody> {
        let (mut head, body) = request.into_parts();
        let is_grpc = is_grpc(&head.headers);
        if head.version != Version::HTTP_2 {
            self.has_served_http1.store(true, Relaxed);
        } else if self.backlogs.should_retire() {
            self.closing.notify_one();
        }
        let mut is_body_abandoned = !body.is_end_stream();
        let chain = self.chain.current();
        let flow = match &chain {
            Some(chain) => self.client.flow(chain, &head.headers),
            None => {
                let flow = self.chain.flow_of(&self.client.uri);
                flow.and_then(|flow| self.connections.counters.flows.get(flow))
            }
        };
        let mut call = Call::begin(flow, &head.headers, &body);
        call.record = record;
        let result = match chain.as_ref().and_then(|chain| Some((chain, chain.http.as_ref()?))) {
            Some((chain, rules)) => match self.admit(chain, rules, &mut head, &mut call).await {
                Ok(target) => {
                    self.forward(
                        rules,
                        &mut head,
                        target.as_deref(),
                        body,
                        &mut is_body_abandoned,
                        &mut call,
                    )
                    .await
                }
                Err(reply) => Err(reply),
            },
            None => {
                self.closing.notify_one();
                Err(LocalReply::Closed)
            }
        };
        if let Some(chain) = chain {
            let status =
                result.as_ref().map_or_else(|reply| reply.status_and_text().0, Response::status);
            chain.stats.count_response(status.as_u16());
        }
        let record = logged::finish(&mut call, result.as_ref().map(|_| ()));
        let mut response = result.unwrap_or_else(|reply| {
            call.reply(&reply);
            // Counts as activity, so that a client with only denied requests is not idle.
            drop(self.activity.begin());
            reply.to_response(is_grpc).map(|text| Either::Right(Full::new(text)))
        });
        // Send `Connection: close` if the connection is closing or the request body was left
        // unread. hyper closes an HTTP/1 connection in that case, so the client must not reuse it.
        let is_last =
            self.is_closing.load(Relaxed) || is_body_abandoned && head.version != Version::HTTP_2;
        if is_last && !opens_tunnel(&head.method, response.status()) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        LoggedBody::wrap(response, record, call.usage.take())
    }

    /// Brings the request into the form in which it is forwarded, and authorizes that form.
    ///
    /// Returns the original target if it is not a plain path and no intention or route depends on
    /// the path. That target is forwarded verbatim, so that the application can be a forward proxy.
    async fn admit(
        &self,
        chain: &Arc<Chain>,
        rules: &HttpRules,
        head: &mut Parts,
        call: &mut Call,
    ) -> Result<Option<Box<Uri>>, LocalReply> {
        let is_verbatim = head.version != Version::HTTP_2
            && (head.method == Method::CONNECT
                || head.uri.scheme().is_some()
                || head.uri.path() == "*")
            && may_relay(chain, &self.client.uri);
        let target = if is_verbatim {
            Some(Box::new(sanitize_as_root(head, rules.is_tls)?))
        } else {
            sanitize(head, rules.is_tls)?;
            None
        };
        if let Some(normalizer) = &rules.normalizer {
            normalizer.apply(head)?;
        }
        let mut key_failure = None;
        if let Some(verifier) = &rules.jwt {
            // Box this future, so that it does not enlarge the future of requests that need no JWT.
            key_failure = Box::pin(verifier.verify(head)).await;
        }
        // Intentions and routes see the true caller too.
        if !rules.caller_header.is_ignored() {
            self.client.identify(chain, &mut head.headers);
        }
        let decision = self.client.check_host().and_then(|()| self.client.authorize(chain, head));
        decision.map_err(|(reason, denial)| {
            chain.stats.count_denial();
            self.connections.denials.warn(format_args!("{denial}"));
            if reason == Reason::JwtRejected {
                call.cause = key_failure;
            }
            LocalReply::Denied(reason)
        })?;
        if chain.take_token() { Ok(target) } else { Err(LocalReply::RateLimited) }
    }

    /// Routes an authorized request and sends it to the upstream. Clears `is_body_abandoned` if the
    /// upstream has received the whole body, or may still read the rest.
    async fn forward(
        &self,
        rules: &HttpRules,
        head: &mut Parts,
        verbatim_target: Option<&Uri>,
        body: Incoming,
        is_body_abandoned: &mut bool,
        call: &mut Call,
    ) -> Result<Response<ResponseBody>, LocalReply> {
        let in_progress = self.activity.begin();

        // Copy the head of an upgrade before the route edits it, because the tunnel is authorized
        // again after each change of intentions.
        let upgrade = head.extensions.remove::<OnUpgrade>();
        let upgrade = upgrade
            .filter(|_| head.headers.contains_key(UPGRADE) || head.method == Method::CONNECT)
            .map(|upgrade| (upgrade, Box::new(head.clone())));
        self.client.forward_certificate(rules.client_cert_header, &mut head.headers);

        // Choose the route and the cluster, and apply their changes to the request.
        let route = rules.router.route(head).ok_or(LocalReply::NoRoute)?;
        let destination = route.destination(rand::random).ok_or(LocalReply::NoUpstream)?;
        route.rewrite_path(head)?;
        destination.request_headers.apply(&mut head.headers);
        let affinity = route.affinity(head, self.client.ip, rand::random);
        set_framing(head, &body);

        // Send the request. The start of its body is buffered, so that it can be sent again.
        let mut deadline = Deadline::new(route);
        let progress = deadline.as_ref().map(|deadline| Arc::clone(&deadline.progress));
        let capacity = if route.retry.max_retries > 0 { MAX_RETRY_BYTES } else { MAX_RESEND_BYTES };
        let backlogs = (head.version == Version::HTTP_2).then_some(&*self.backlogs);
        let body = ReceivedBody::new(body, backlogs);
        let body = BodySource::new(body, capacity, progress, rules.caller_header);
        body.count_into(call.record.received(), call.usage.as_ref());
        if take_expectation(head) && upgrade.is_none() {
            body.hold(route.idle_timeout);
        }
        let delivery = Delivery {
            head,
            verbatim_target,
            body: &body,
            route,
            cluster: &destination.cluster,
            hash: affinity.hash,
            dialer: &self.dialer,
            pool: &self.pool,
            connections: &self.connections,
        };
        let result = delivery.run(deadline.as_mut(), call).await;
        let may_keep_reading = |(response, _): &(Response<_>, _)| {
            response.status().is_success() && !closes_connection(response)
        };
        *is_body_abandoned = !body.has_ended() && !result.as_ref().is_ok_and(may_keep_reading);
        let (mut response, lease) = result?;
        // A client that got no `100 Continue` may omit its body, so its connection must close.
        let unrequested = body.note_response(response.status());
        *is_body_abandoned |= unrequested.is_some();
        let is_upgraded = opens_tunnel(&head.method, response.status());
        if head.method == Method::CONNECT && is_connect_ignored(&response)
            || is_upgraded && upgrade.is_none()
        {
            return Err(LocalReply::ProtocolError);
        }
        let responded = call.respond(&response, is_upgraded);

        // Prepare the response for the client's connection. A 101 keeps its hop-by-hop headers,
        // which name the new protocol.
        *response.version_mut() = Version::HTTP_11;
        let headers = response.headers_mut();
        if !is_upgraded || head.method == Method::CONNECT {
            if is_upgraded || headers.contains_key(TRANSFER_ENCODING) {
                headers.remove(CONTENT_LENGTH);
            }
            remove_hop_by_hop(headers);
        }
        destination.response_headers.apply(headers);
        for cookie in affinity.cookies {
            headers.append(SET_COOKIE, cookie);
        }
        let Some((downstream, head)) = upgrade.filter(|_| is_upgraded) else {
            let grpc = awaits_grpc_status(head, &response).then(GrpcFraming::default);
            return Ok(response.map(|body| {
                let mut body =
                    ForwardedBody::new(body, lease, deadline, in_progress, responded, unrequested);
                body.grpc = grpc;
                Either::Left(body)
            }));
        };

        // The tunnel starts after hyper has sent this response and released the connection.
        let upstream = hyper::upgrade::on(&mut response);
        let tunnel = Tunnel {
            downstream,
            upstream,
            head: *head,
            is_verbatim: verbatim_target.is_some(),
            caller_header: rules.caller_header,
            idle_timeout: route.idle_timeout,
            lease,
            usage: call.usage.take(),
        };
        *self.tunnel.lock() = Some(Box::new(tunnel));
        Ok(response.map(|_| Either::Right(Full::default())))
    }
}

/// Returns `true` if the client takes the outcome of its call from the response's trailers, which
/// may follow any message. To any other client, they would make a truncated body look complete.
fn awaits_grpc_status(request: &Parts, response: &Response<Incoming>) -> bool {
    request.version == Version::HTTP_2
        && response.body().size_hint().exact().is_none()
        && is_grpc(response.headers())
        && request.headers.contains_key(TE)
}

fn opens_tunnel(method: &Method, status: StatusCode) -> bool {
    status == StatusCode::SWITCHING_PROTOCOLS || method == Method::CONNECT && status.is_success()
}

/// Returns `true` if a server has answered `CONNECT` like any other request, and awaits another. No
/// tunnel may open then, or the caller could send that request with a forged
/// `x-forwarded-client-cert`.
fn is_connect_ignored(response: &Response<Incoming>) -> bool {
    let headers = response.headers();
    let has_body = headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    response.status().is_success() && has_body && !closes_connection(response)
}

fn closes_connection(response: &Response<Incoming>) -> bool {
    let option = response.headers().get(CONNECTION).map(HeaderValue::as_bytes);
    option.map_or_else(
        || response.version() == Version::HTTP_10,
        |it| it.eq_ignore_ascii_case(b"close"),
    )
}

/// Removes `Expect`, and returns `true` if the client waits for `100 Continue` and can be sent one.
fn take_expectation(head: &mut Parts) -> bool {
    let expectation = head.headers.remove(EXPECT);
    expectation.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(CONTINUE.as_bytes()))
        && head.version == Version::HTTP_11
}

/// Derives `Content-Length` from the body as hyper delimits it, so that the upstream cannot see the
/// end of the request elsewhere.
fn set_framing(head: &mut Parts, body: &Incoming) {
    let has_content = matches!(head.method, Method::POST | Method::PUT | Method::PATCH);
    if !body.is_end_stream() {
        match body.size_hint().exact() {
            Some(length) => head.headers.insert(CONTENT_LENGTH, length.into()),
            None => head.headers.remove(CONTENT_LENGTH),
        };
    } else if has_content || head.headers.contains_key(CONTENT_LENGTH) {
        head.headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
}
