//! The stream that configures the built-in proxy, and the status of proxies.

use std::{convert::Infallible, time::Duration};

use agent::xds_access::ProxyDigest;
use bytes::Bytes;
use checks::Outcome;
use http::StatusCode;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use mesh::{
    builtin::{self, Unsupported},
    plan::{Acknowledgement, DeltaCodec, Message, StreamError, TunnelReport, Update},
    planner::Implementation,
};
use model::{
    Node, ServiceKind, ServiceName, Tenancy,
    acl::{
        Access::{Read, Write},
        Permission, Resource,
    },
    agent::{AgentService, ScopedId},
    member::{MemberStatus, tag},
    mesh::proxy_status::ProxyStatus,
    tenancy::ALL_NAMESPACES,
};
use proxy_config::{ConfigWatch, Delivery, ProxySource};
use state::{Command, GatewayId};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use troubleshoot::proxies::ProxyStatusQuery;

use super::{ca::require_connect, plan::inline_proxy};
use crate::{call::Call, error::HttpError, request::decode::DECODE_FAILED, response::reply::Reply};

/// Maximum time for which the response's status waits for the servers' verdict on the token. A
/// later denial is sent in the stream.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum length of the version that a built-in proxy reports, in characters.
const MAX_VERSION_CHARS: usize = 64;

struct ConfigStream {
    watch: ConfigWatch,
    stopping: CancellationToken,
    /// The effect of the current plan on the built-in proxy.
    delivery: Delivery,
    /// Set only if the proxy announced that it applies deltas. Other proxies would silently skip
    /// them.
    codec: Option<DeltaCodec>,
}

/// `GET /v1/agent/connect/proxy-config/ID`: streams the configuration of a local proxy.
pub(super) async fn stream_registered(call: Call) -> Result<Reply, HttpError> {
    stream_reply(&call, ProxySource::Local(proxy_id(&call)?)).await
}

/// `POST /v1/agent/connect/proxy-config`: streams the configuration of the sidecar in the body.
pub(super) async fn stream_unregistered(call: Call) -> Result<Reply, HttpError> {
    stream_reply(&call, ProxySource::Other(Box::new(inline_proxy(&call)?))).await
}

/// `GET /v1/agent/connect/proxy-status/ID`. Requires `service:read` on the proxy's own name, like
/// its checks.
pub(super) async fn status(call: Call) -> Result<Reply, HttpError> {
    let (id, tenancy, proxy) = local_proxy(&call)?;
    let permission =
        Permission::named(Resource::Service, Read, &tenancy, proxy.service.as_shared());
    call.cluster().require(&call.caller, &permission)?;
    call.json(&call.api.agent().proxy_configs().status(&id))
}

/// `GET /v1/agent/connect/proxy-upstreams/ID`: lists the upstreams that a local proxy was sent, or
/// returns `null` if it is not connected.
pub(super) async fn upstreams(call: Call) -> Result<Reply, HttpError> {
    let id = authorize_as_proxy(&call)?;
    call.json(&call.api.agent().proxy_configs().upstreams(&id))
}

/// `PUT /v1/agent/connect/proxy-ack/ID`: records the updates that a built-in proxy has applied.
pub(super) async fn acknowledge(call: Call) -> Result<Reply, HttpError> {
    let id = authorize_as_proxy(&call)?;
    let ack: Acknowledgement = serde_json::from_slice(call.body_bytes()?)
        .map_err(|error| HttpError::decode_failed(DECODE_FAILED, &error))?;
    if !call.api.agent().proxy_configs().acknowledge(&id, ack) {
        let text = format!("proxy \"{id}\" has no open stream with these updates; open a new one");
        return Err(HttpError::new(StatusCode::CONFLICT, text));
    }
    call.json(&true)
}

/// `PUT /v1/agent/connect/proxy-traffic/ID`: records the calls that a built-in proxy has observed.
pub(super) async fn record_traffic(call: Call) -> Result<Reply, HttpError> {
    let id = authorize_as_proxy(&call)?;
    let report = serde_json::from_slice(call.body_bytes()?)
        .map_err(|error| HttpError::decode_failed(DECODE_FAILED, &error))?;
    if !call.api.agent().proxy_configs().record_report(&id, report) {
        let text = format!("proxy \"{id}\" has no open stream with this number; open a new one");
        return Err(HttpError::new(StatusCode::CONFLICT, text));
    }
    call.json(&true)
}

/// `PUT /v1/agent/connect/proxy-tunnels/ID`: records a built-in mesh gateway's tunnels. Returns
/// `false` if the servers cannot store them yet.
pub(super) async fn record_tunnels(call: Call) -> Result<Reply, HttpError> {
    let id = authorize_as_proxy(&call)?;
    let (_, tenancy, proxy) = local_proxy(&call)?;
    if proxy.kind != ServiceKind::MeshGateway {
        return Err(HttpError::bad_request(format!("proxy \"{id}\" is not a mesh gateway")));
    }
    let TunnelReport { sites, statuses } = serde_json::from_slice(call.body_bytes()?)
        .map_err(|error| HttpError::decode_failed(DECODE_FAILED, &error))?;
    let agent = call.api.agent();
    agent.proxy_configs().record_tunnels(&id, statuses);
    let node = agent.local().node().node.clone();
    let gateway = GatewayId { tenancy, service: proxy.service, node, id: id.id };
    let command = Command::GatewayTunnelsPut { gateway, peerings: Some(sites) };
    let is_stored = call.apply_command(command).await?.is_success();
    call.json(&is_stored)
}

/// `GET /v1/agent/connect/xds-credential/ID`. Requires no permission: the credential shows only
/// that its holder reaches this API, and ACLs still apply to the stream.
pub(super) async fn xds_credential(call: Call) -> Result<Reply, HttpError> {
    let tenancy = call.tenancy()?;
    let id = ScopedId::new(&tenancy.namespace, &call.required_suffix("Missing proxy ID")?);
    let own = call.api.agent().local().node();
    let proxy = match call.params.get("node") {
        "" => ProxyDigest::new(&own.partition, &own.node, &id),
        node => ProxyDigest::new(&tenancy.partition, node, &id),
    };
    let access = call.api.agent().xds_access();
    let credential = access.issue(call.address, &proxy).await.map_err(HttpError::internal)?;
    call.json(&serde_json::json!({"Credential": credential.expose()}))
}

/// Records that the client has read a proxy's registration, which lets its address open that
/// proxy's xDS stream. Does nothing if `http_config` blocks the endpoint for xDS credentials.
pub(super) fn record_registration_read(call: &Call, node: &Node, namespace: &str, id: &str) {
    let agent = call.api.agent();
    let path = format!("/v1/agent/connect/xds-credential/{id}");
    if node.peer_name.is_local() && !agent.startup_config().http_access.blocks(path.as_bytes()) {
        let proxy = ProxyDigest::new(&node.partition, &node.node, &ScopedId::new(namespace, id));
        agent.xds_access().record_reader(call.address, proxy);
    }
}

/// `GET /v1/connect/proxy-status`: lists the sidecars and gateways of the cluster with their
/// findings. It does not block, because a status has no index.
pub(super) async fn list(call: Call) -> Result<Reply, HttpError> {
    let service =
        Some(call.params.get("service")).filter(|name| !name.is_empty()).map(ServiceName::from);
    let query = ProxyStatusQuery { tenancy: call.scope().tenancy_for_list()?, service };
    if query.service.is_some() && &*query.tenancy.namespace == ALL_NAMESPACES {
        return Err(HttpError::bad_request("a service is in one namespace; name it with ?ns"));
    }
    let (proxies, meta) = call.read_non_blocking(&query).await?.into_parts();
    let now = call.cluster().now();
    let diagnoses: Vec<_> = proxies.into_iter().map(|proxy| proxy.diagnose(now)).collect();
    Ok(call.json(&diagnoses)?.with_meta(&meta))
}

fn local_proxy(call: &Call) -> Result<(ScopedId, Tenancy, AgentService), HttpError> {
    let id = proxy_id(call)?;
    call.cluster().identify(&call.caller)?;
    let proxy = call.api.agent().local().service(&id.namespace, &id.id);
    let proxy = proxy.filter(|row| !row.kind.is_typical()).ok_or_else(|| {
        HttpError::not_found(format!("proxy \"{id}\" is not registered with this agent"))
    })?;
    let tenancy =
        Tenancy { partition: call.scope().agent_partition(), namespace: id.namespace.clone() };
    Ok((id, tenancy, proxy))
}

/// Requires the permission that the proxy's configuration requires, and returns the proxy's ID.
fn authorize_as_proxy(call: &Call) -> Result<ScopedId, HttpError> {
    let (id, tenancy, proxy) = local_proxy(call)?;
    let destination = proxy.proxy.as_ref().map(|settings| &settings.destination_service_name);
    let service = destination.filter(|name| !name.is_empty()).unwrap_or(&proxy.service);
    let permission = Permission::named(Resource::Service, Write, &tenancy, service.as_shared());
    call.cluster().require(&call.caller, &permission)?;
    Ok(id)
}

fn proxy_id(call: &Call) -> Result<ScopedId, HttpError> {
    let id = call.required_suffix("Missing proxy ID")?;
    Ok(ScopedId::new(&call.scope().single_local_namespace()?, &id))
}

/// Returns `false` if `http_config` rejects the proxy's acknowledgements. Waiting for them would
/// report a working proxy as unresponsive.
fn can_acknowledge(call: &Call) -> bool {
    let access = &call.api.agent().startup_config().http_access;
    let path = format!("/v1/agent/connect/proxy-ack/{}", call.path_suffix);
    access.allows_write_from(call.address) && !access.blocks(path.as_bytes())
}

async fn stream_reply(call: &Call, source: ProxySource) -> Result<Reply, HttpError> {
    require_connect(call)?;
    let agent = call.api.agent();
    let version = call.params.get("version").chars().take(MAX_VERSION_CHARS);
    let version: String = version.filter(char::is_ascii_graphic).collect();
    let software = format!("{} {version}", ProxyStatus::BUILT_IN).trim_end().to_owned();
    // For a proxy without a registration, only the servers read `caller_header`. Unless all are
    // known to do so, the proxy must poll `proxy-defaults` itself.
    let applies_header = !matches!(source, ProxySource::Other(_)) || {
        let members = agent.pool().members();
        let mut servers = members
            .values()
            .filter(|it| it.status != MemberStatus::Left && it.server_address().is_some())
            .peekable();
        servers.peek().is_some() && servers.all(|it| it.tag(tag::CALLER_HEADER).is_some())
    };
    let mut watch =
        agent.proxy_configs().watch(call.caller.clone(), source, Implementation::BuiltIn, software);
    if let Some(key) = call.number_param("stream")?.filter(|_| can_acknowledge(call)) {
        watch.expect_acknowledgements(key);
    }
    if call.params.get("ports") != "1" {
        watch.assume_no_named_ports();
    }
    if call.params.get("resumed") == "1" {
        watch.resume();
    }
    if call.params.get("retired") == "1" {
        watch.retire();
    }
    let stopping = agent.stopping().clone();
    let codec = (call.params.get("deltas") == "1").then(DeltaCodec::default);
    let mut stream = ConfigStream { watch, stopping, delivery: Delivery::Applied, codec };
    let first = match stream.next(FIRST_MESSAGE_TIMEOUT).await {
        None => return Err(HttpError::shutting_down()),
        Some(Message::Error(StreamError::NotRegistered(text))) => {
            return Err(HttpError::not_found(text));
        }
        Some(Message::Error(error)) => {
            return Err(HttpError::new(StatusCode::FORBIDDEN, error.to_string()));
        }
        Some(message) => message,
    };
    let lines = futures_util::stream::unfold(Some((stream, Some(first))), |state| async move {
        let (mut stream, first) = state?;
        let message = match first {
            Some(first) => first,
            None => stream.next(Message::HEARTBEAT_INTERVAL).await?,
        };
        let has_more = !matches!(message, Message::Error(_));
        let line = match &mut stream.codec {
            Some(codec) => codec.encode_with_keys(&message),
            None => message.encode_with_keys(),
        };
        let rest = has_more.then_some((stream, None));
        let line = line.inspect_err(|error| {
            tracing::error!(%error, "cannot encode a proxy's configuration; please report this bug");
        });
        Some((Ok::<_, Infallible>(Frame::data(Bytes::from(line.ok()?))), rest))
    });
    let reply = Reply::stream(StreamBody::new(lines).boxed_unsync());
    let reply = reply
        .with_header("content-type", "application/x-ndjson")
        .with_header(Message::RELOAD_HEADER, "1")
        .with_header("cache-control", "no-store");
    Ok(if applies_header { reply.with_header(Message::PORTS_HEADER, "1") } else { reply })
}

impl ConfigStream {
    /// Returns the next message, or a heartbeat after `silence`; `None` if the agent stops.
    async fn next(&mut self, silence: Duration) -> Option<Message> {
        let next = self.stopping.run_until_cancelled(timeout(silence, self.watch.next())).await?;
        Some(match next {
            Ok(Ok(update)) => {
                self.report(&update);
                Message::Update(update)
            }
            Ok(Err(error)) => Message::Error(error),
            Err(_) => Message::Heartbeat,
        })
    }

    /// Derives the proxy's check and warnings from what it is sent.
    fn report(&mut self, update: &Update) {
        if let Some(plan) = &update.plan {
            let unsupported = builtin::unsupported(plan);
            let closed = unsupported.iter().find(|one| matches!(one, Unsupported::Closed { .. }));
            let failed =
                |closed: &Unsupported| Delivery::Failed(Outcome::warning(closed.to_string()));
            self.delivery = closed.map_or(Delivery::Applied, failed);
            let warnings = plan.warnings.iter().cloned();
            self.watch.set_warnings(
                warnings.chain(unsupported.iter().map(ToString::to_string)).collect(),
            );
        }
        if update.plan.is_some() || !update.leaves.is_empty() {
            self.watch.report(self.delivery.clone());
        }
    }
}
