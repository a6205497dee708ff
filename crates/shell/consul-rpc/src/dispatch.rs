//! Finds the handler of a request, and applies the checks that all methods share.

use std::{
    collections::HashMap,
    fmt::Display,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use agent::{Agent, ConsulRelay, RateLimited, Rpc};
use bytes::Bytes;
use consul_format::{GoValue, Message, Value};
use futures_util::{FutureExt, future::BoxFuture};
use model::acl::DefaultPolicy;
use server::{RpcError, Server, Standby};
use syntax::duration::GoDuration;
use throttle::KeyedLogThrottle;
use tokio::time::Instant;
use tonic::Status;

use crate::{
    acl, auto_config, auto_encrypt,
    call::{Call, QueryOptions, caller},
    discovery,
    error::Error,
    keyring,
    method::{GrpcMethod, Kind, Method},
    operator, out_of_service, redirect,
    reply::{GrpcReply, Reply},
    service_mesh, status,
};

/// Maximum number of msgpack values in a request, at any depth.
pub(crate) const MAX_REQUEST_ITEMS: usize = 250_000;

const METHODS: &[&[Method]] = &[
    acl::METHODS,
    auto_config::METHODS,
    auto_encrypt::METHODS,
    discovery::METHODS,
    keyring::METHODS,
    operator::METHODS,
    service_mesh::METHODS,
    status::METHODS,
];
const GRPC_METHODS: &[&[GrpcMethod]] =
    &[discovery::GRPC_METHODS, operator::GRPC_METHODS, service_mesh::GRPC_METHODS];

/// The only gRPC method whose token is in its message instead of its headers.
pub(crate) const SUBSCRIBE: &str = "/subscribe.StateChangeSubscription/Subscribe";
const SUBSCRIBE_TOKEN_FIELD: u64 = 3;

/// The reads for which `peering.datacenter_aliases` turns a datacenter into a peer.
const ALIASED_METHODS: [&str; 9] = [
    "Catalog.ListNodes",
    "Catalog.ListServices",
    "Catalog.NodeServiceList",
    "Catalog.NodeServices",
    "Catalog.ServiceNodes",
    "Health.ChecksInState",
    "Health.NodeChecks",
    "Health.ServiceChecks",
    "Health.ServiceNodes",
];

/// The connection on which a request has arrived.
pub(crate) struct Origin {
    pub(crate) remote: SocketAddr,
    /// `true` if the connection is exempt from `verify_incoming`.
    pub(crate) is_enrolling: bool,
    /// `true` once the connection has shown a certificate or a valid token, or if it needs neither.
    /// This relaxes memory limits and grants no permission.
    pub(crate) is_trusted: AtomicBool,
}

pub(crate) struct Dispatcher {
    pub(crate) agent: Agent,
    pub(crate) standby: Standby,
    methods: HashMap<&'static str, &'static Method>,
    relay: Arc<ConsulRelay>,
    warnings: KeyedLogThrottle,
}

impl Dispatcher {
    pub(crate) fn new(agent: Agent, standby: Standby, relay: Arc<ConsulRelay>) -> Self {
        let methods = METHODS.iter().copied().flatten().map(|it| (it.name, it)).collect();
        Self { agent, standby, methods, relay, warnings: KeyedLogThrottle::default() }
    }

    pub(crate) fn needs_no_token(&self) -> bool {
        let acl = &self.agent.startup_config().acl;
        !acl.enabled || acl.default_policy == DefaultPolicy::Allow
    }

    pub(crate) fn warn(&self, message: &'static str, detail: &dyn Display) {
        if self.warnings.is_due(message, Instant::now()) {
            tracing::warn!("{message}: {detail}");
        }
    }

    /// Admits a msgpack call.
    pub(crate) async fn start(
        &self,
        origin: &Origin,
        name: &str,
        body: Bytes,
    ) -> Result<(&'static Method, Call), Error> {
        let is_offered = |it: &&&Method| !origin.is_enrolling || it.kind == Kind::Enrollment;
        let Some(method) = self.methods.get(name).filter(is_offered) else {
            return Err(
                format!("rpc: can't find method {}", self.count_unknown(origin, name)).into()
            );
        };
        self.check_rate(method.name, method.kind).map_err(|error| error.to_string())?;
        // Only this error makes an agent repeat its call at another server.
        if self.is_quarantined() && !name.starts_with("Status.") {
            return Err(RpcError::NoLeader.into());
        }
        if !self.standby.is_serving() && !name.starts_with("Status.") {
            let call = self.decode(origin, name, &body)?;
            if self.is_retired() || out_of_service::is_stale_read(method, &call) {
                return Ok((method, call));
            }
        }
        Ok((method, self.admit(origin, name, body).await?))
    }

    /// Runs a call that [`Self::start`] has returned.
    pub(crate) fn run<'c>(
        &'c self,
        method: &Method,
        call: &'c Call,
    ) -> BoxFuture<'c, Result<Reply, Error>> {
        if self.standby.is_serving() || method.name.starts_with("Status.") {
            (method.handler)(call)
        } else if self.is_retired() {
            out_of_service::after_export(&self.standby, &self.relay, method, call)
        } else {
            Box::pin(out_of_service::on_standby(&self.relay, method.name, call))
        }
    }

    fn is_quarantined(&self) -> bool {
        self.agent.server().is_some_and(Server::is_quarantined)
    }

    pub(crate) fn is_retired(&self) -> bool {
        // Bypass Tokio's scheduling budget. In a task that has used it up, the future would be
        // pending even after the server has retired.
        tokio::task::unconstrained(self.standby.retired()).now_or_never().is_some()
    }

    /// Reads the common fields of a msgpack request, and waits until the server may serve it.
    pub(crate) async fn admit(
        &self,
        origin: &Origin,
        name: &str,
        bytes: Bytes,
    ) -> Result<Call, Error> {
        if name != "Status.Peers" || !status::is_rolled_back(&self.agent) {
            self.standby.admit().await?;
        }
        let call = self.decode(origin, name, &bytes)?;
        self.prepare(origin, &call).await;
        Ok(call)
    }

    fn decode(&self, origin: &Origin, name: &str, bytes: &Bytes) -> Result<Call, Error> {
        let body = common_fields(name, bytes)?;
        let options = QueryOptions {
            min_index: body.unsigned("MinQueryIndex"),
            wait: body.duration("MaxQueryTime"),
            allow_stale: body.flag("AllowStale"),
            require_consistent: body.flag("RequireConsistent"),
        };
        let mut call = self.new_call(origin, body.text("Token"), options, bytes.clone());
        let datacenter = body.text(if name == "FederationState.Get" {
            "TargetDatacenter"
        } else {
            "Datacenter"
        });
        if let Err(error) = call.require_datacenter(datacenter) {
            let may_be_aliased = ALIASED_METHODS.contains(&name)
                && body.text("PeerName").is_empty()
                && !body.flag("Connect")
                && !body.flag("Ingress");
            let peer = self.agent.startup_config().datacenter_aliases.peer(datacenter);
            let peer = peer.filter(|_| may_be_aliased).ok_or(error)?;
            let aliased = GoValue::from(&body).with("PeerName", peer.to_string());
            call.bytes = aliased.with("Datacenter", "").to_bytes().into();
        }
        Ok(call)
    }

    /// Admits a gRPC call and returns its handler, which no longer holds the headers.
    pub(crate) async fn start_grpc(
        &self,
        origin: &Origin,
        head: http::request::Parts,
        message: Bytes,
    ) -> Result<BoxFuture<'static, Result<GrpcReply, Status>>, Status> {
        let path = head.uri.path();
        let Some(method) = GRPC_METHODS.iter().copied().flatten().find(|it| it.name == path) else {
            let name = self.count_unknown(origin, path);
            return Err(Status::unimplemented(format!("unknown method {name}")));
        };
        self.check_rate(method.name, method.kind).map_err(|error| match error {
            RateLimited::Read => Status::resource_exhausted(error.to_string()),
            RateLimited::Write => Status::unavailable(error.to_string()),
        })?;
        // Redirect a subscription instead of holding it, because the agent would meanwhile report
        // that the service has no instances. Another server can also answer a stale read at once.
        let is_stale = head.headers.get("allow-stale").is_some_and(|value| value == "true");
        if self.is_quarantined() || ((path == SUBSCRIBE || is_stale) && !self.standby.is_serving())
        {
            return Err(redirect::retry_elsewhere());
        }
        self.standby.admit().await.map_err(|_| redirect::retry_elsewhere())?;
        let text = |name: &str| {
            let value = head.headers.get(name).map_or(Ok(""), http::HeaderValue::to_str);
            value.map_err(|_| Status::invalid_argument(format!("{name} is not ASCII")))
        };
        let wait = text("max-query-time")?.parse().ok().and_then(GoDuration::to_std);
        let options = QueryOptions {
            min_index: text("min-query-index")?.parse().unwrap_or_default(),
            wait: wait.unwrap_or_default(),
            allow_stale: text("allow-stale")? == "true",
            require_consistent: text("require-consistent")? == "true",
        };
        let token = if path == SUBSCRIBE {
            let request = Message::read(&message)
                .map_err(|_| Status::invalid_argument("malformed request"))?;
            String::from(request.text(SUBSCRIBE_TOKEN_FIELD))
        } else {
            text("x-consul-token")?.to_owned()
        };
        let call = self.new_call(origin, &token, options, message);
        self.prepare(origin, &call).await;
        Ok((method.handler)(call))
    }

    fn new_call(&self, origin: &Origin, token: &str, options: QueryOptions, bytes: Bytes) -> Call {
        self.agent.metrics().count("rpc.request");
        Call {
            agent: self.agent.clone(),
            remote: origin.remote,
            caller: caller(token),
            options: options.resolve(&self.agent),
            bytes,
        }
    }

    async fn prepare(&self, origin: &Origin, call: &Call) {
        call.cluster().prepare(&call.caller).await;
        if !origin.is_trusted.load(Relaxed)
            && call.cluster().identify(&call.caller).is_ok_and(|it| it.token().is_some())
        {
            origin.is_trusted.store(true, Relaxed);
        }
    }

    fn check_rate(&self, name: &'static str, kind: Kind) -> Result<(), RateLimited> {
        match kind {
            Kind::Read => self.agent.rate_limiter().admit(Rpc::Read(name)),
            Kind::Write | Kind::Enrollment => self.agent.rate_limiter().admit(Rpc::Write(name)),
            Kind::Exempt => Ok(()),
        }
    }

    /// Counts and logs a call of an unknown method, and returns its name in a form that is safe to
    /// print. The name is not a metric label, because a caller could invent any number of names.
    fn count_unknown(&self, origin: &Origin, name: &str) -> String {
        let name: String = name.escape_default().take(128).collect();
        self.agent.metrics().count("rpc.unknown_method");
        let detail = format!("{name} from {}", origin.remote);
        self.warn("a Consul agent called a method that is not served", &detail);
        name
    }
}

/// Returns the map that holds the token and the other common fields, and rejects a request whose
/// token, datacenter or tenancy would otherwise be read as the default.
fn common_fields<'b>(method: &str, mut bytes: &'b [u8]) -> Result<Value<'b>, Error> {
    let read = |input: &mut &'b [u8]| -> Result<Value<'b>, Error> {
        let value = Value::read_bounded(input, MAX_REQUEST_ITEMS).map_err(|_| {
            Error::from("malformed request: invalid, too large or nested too deeply")
        })?;
        value.check_keys().map_err(|cause| Error::from(cause.to_string()))?;
        Ok(value)
    };
    let body = match (read(&mut bytes)?, method) {
        // These bodies are nested msgpack: the entry's kind, followed by the request.
        (Value::Bytes(mut packed), "ConfigEntry.Apply" | "ConfigEntry.Delete") => {
            read(&mut packed)?;
            let request = read(&mut packed)?;
            // A `proxy-defaults` entry is nested once more, so apply the item limit to it too.
            if let Some(mut entry) = request.field("Entry").bytes() {
                read(&mut entry)?;
            }
            request
        }
        (Value::Bytes(_), "AutoConfig.InitialConfiguration") => Value::Nil,
        (body @ (Value::Map(_) | Value::Nil), _) => body,
        _ => return Err("malformed request: expected a map".into()),
    };
    for name in ["Token", "Datacenter", "Filter", "PeerName", "Partition", "Namespace"] {
        let field = body.field(name);
        if !field.is_nil() && field.bytes().is_none_or(|it| str::from_utf8(it).is_err()) {
            return Err(format!("malformed request: {name} is not UTF-8 text").into());
        }
    }
    if ["Partition", "Namespace"].iter().any(|name| !matches!(body.text(name), "" | "default")) {
        return Err("Consul's agents can use only the default partition and namespace; send the \
                    request to a Proconsul agent"
            .into());
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_the_reserved_key() {
        let request = |key: &str| [&b"\x81\xa1a\x81\xbe"[..], key.as_bytes(), &[1_u8][..]].concat();
        let is_accepted = |key: &str| common_fields("Catalog.Register", &request(key)).is_ok();
        assert!(is_accepted(&"k".repeat(30)));
        assert!(!is_accepted(model::free_form::RESERVED_KEY));
    }

    #[test]
    fn reference_page_lists_each_method_once() {
        let msgpack = METHODS.iter().copied().flatten().map(|it| it.name.to_owned());
        let grpc = GRPC_METHODS.iter().copied().flatten().map(|it| it.name[1..].replace('/', "."));
        let mut served: Vec<String> = msgpack.chain(grpc).collect();
        let path = project::path("docs/reference/consul-agents.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (_, tables) = page.split_once("## Methods").unwrap();
        let mut listed = Vec::new();
        for row in tables.lines().filter(|line| line.starts_with("| `")) {
            let mut names = row.split('`').skip(1).step_by(2);
            let service = names.next().unwrap();
            listed.extend(names.map(|method| format!("{service}.{method}")));
        }
        served.sort();
        listed.sort();
        assert_eq!(listed, served);
    }
}
