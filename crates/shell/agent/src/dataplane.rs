//! The gRPC calls that `consul-dataplane` and the Kubernetes controllers make besides xDS. Only
//! servers answer them.
//!
//! A client logs in, asks for the features, and then holds `WatchServers` open for as long as it
//! uses this server. A dataplane also fetches Envoy's bootstrap parameters and relays DNS.
//!
//! A call without a token is anonymous. The agent's default and DNS tokens are meant for local
//! clients, and the gRPC port is often reachable from other networks.

mod bootstrap;
pub(crate) mod framing;
mod login;
mod servers;
mod tenancy;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use dns::Transport;
use futures_util::{StreamExt, future::BoxFuture, stream};
use metrics::Metrics;
use model::Caller;
use server::Server;
use tonic::{Status, body::Body, metadata::MetadataMap, server::NamedService, service::Routes};
use wire::{
    Message,
    acl::{LOGIN, LOGOUT},
    dataplane::{BOOTSTRAP_PARAMS, FEATURES},
    dns::{Protocol, QUERY, QueryRequest, QueryResponse},
    serverdiscovery::WATCH_SERVERS,
};

use self::framing::{Messages, decode};
pub use self::{
    login::{log_in, log_out},
    servers::reject_anonymous,
};
use crate::net::{
    connections::Connections,
    dns::{DnsContext, DnsServer, QueryOrigin},
    grpc::admission::{Admission, GrpcCall},
    rate_limiter::{RateLimited, RateLimiter, Rpc},
};

const SERVICES: [&str; 4] = [
    wire::acl::SERVICE,
    wire::dataplane::SERVICE,
    wire::dns::SERVICE,
    wire::serverdiscovery::SERVICE,
];

/// The parts of the agent that the calls use.
#[derive(Debug)]
pub(crate) struct Dataplane {
    pub(crate) admission: Admission,
    pub(crate) server: Server,
    pub(crate) dns: DnsServer,
    pub(crate) limiter: RateLimiter,
    pub(crate) metrics: Arc<Metrics>,
    /// The open `WatchServers` streams of each address.
    pub(crate) watches: Connections,
}

impl Dataplane {
    pub(crate) fn add_to(self, routes: Routes) -> Routes {
        let this = Arc::new(self);
        routes
            .add_service(Service::<0>(Arc::clone(&this)))
            .add_service(Service::<1>(Arc::clone(&this)))
            .add_service(Service::<2>(Arc::clone(&this)))
            .add_service(Service::<3>(this))
    }

    async fn serve(&self, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
        let (head, body) = request.into_parts();
        let metadata = MetadataMap::from_headers(head.headers);
        let call = GrpcCall::admit("this call", &metadata, &head.extensions)?;
        let message = framing::read_request(body).await?;
        let messages = Box::pin(self.dispatch(head.uri.path(), &call, &metadata, &message)).await?;
        Ok(framing::respond(messages, call.permit))
    }

    async fn dispatch(
        &self,
        path: &str,
        call: &GrpcCall,
        metadata: &MetadataMap,
        message: &[u8],
    ) -> Result<Messages, Status> {
        let Self { admission, server, .. } = self;
        let caller = Caller::Client(call.token.clone());
        // Mark a call with a known token as authorized at once. Overlapping calls would otherwise
        // exhaust the connection's budget for unauthorized calls.
        if admission.cluster.identify(&caller).is_ok_and(|it| !servers::is_anonymous(&it)) {
            call.permit.mark_authorized();
        }
        let response = match path {
            LOGIN => {
                self.limit(Rpc::Write(LOGIN))?;
                log_in(server, decode(message)?).await?.encode_to_vec()
            }
            LOGOUT => {
                self.limit(Rpc::Write(LOGOUT))?;
                log_out(server, decode(message)?).await?.encode_to_vec()
            }
            FEATURES => {
                self.limit(Rpc::Read(FEATURES))?;
                let has_proxies = state::query::has_proxies(&server.store());
                servers::features(admission, &caller, has_proxies).await?.encode_to_vec()
            }
            WATCH_SERVERS => {
                self.limit(Rpc::Read(WATCH_SERVERS))?;
                return servers::watch(admission, &self.watches, call, decode(message)?).await;
            }
            BOOTSTRAP_PARAMS => {
                self.limit(Rpc::Read(BOOTSTRAP_PARAMS))?;
                bootstrap::parameters(admission, server, &caller, decode(message)?)
                    .await?
                    .encode_to_vec()
            }
            // Apply no rate limit here. The DNS server applies it, and only to lookups that read
            // the store.
            QUERY => {
                self.query_dns(call, caller, metadata, decode(message)?).await?.encode_to_vec()
            }
            _ => return Err(Status::unimplemented("the service has no such method")),
        };
        Ok(stream::iter([Ok(response)]).boxed())
    }

    fn limit(&self, rpc: Rpc) -> Result<(), Status> {
        self.limiter.admit(rpc).map_err(|error| match error {
            // `RESOURCE_EXHAUSTED` makes the client try another server, which has its own limit on
            // reads.
            RateLimited::Read => Status::resource_exhausted(error.to_string()),
            RateLimited::Write => Status::unavailable(error.to_string()),
        })
    }

    async fn query_dns(
        &self,
        call: &GrpcCall,
        caller: Caller,
        metadata: &MetadataMap,
        request: QueryRequest,
    ) -> Result<QueryResponse, Status> {
        let transport = match request.protocol() {
            Protocol::Tcp => Transport::Tcp,
            Protocol::Udp => Transport::Udp,
            Protocol::UnsetUnspecified => {
                return Err(Status::invalid_argument("protocol is not set; set it to TCP or UDP"));
            }
        };
        let [partition, namespace] = ["x-consul-partition", "x-consul-namespace"].map(|key| {
            let value = metadata.get(key).map(|value| value.as_encoded_bytes());
            String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
        });
        let tenancy = tenancy::parse(&self.server, None, &partition, &namespace)?;
        // Resolve the token without rejecting a bad one. Only the lookups that need the token then
        // fail, and names in other domains keep resolving.
        self.admission.cluster.prepare(&caller).await;
        let context = DnsContext {
            cluster: self.admission.cluster.clone(),
            is_server: true,
            tokens: self.admission.tokens.clone(),
            caller: Some(caller),
            limiter: self.limiter.clone(),
            metrics: Arc::clone(&self.metrics),
        };
        let origin = QueryOrigin { transport, address: call.client.ip };
        let reply = Box::pin(self.dns.answer_workload(context, &tenancy, &request.msg, origin));
        let msg = reply.await.ok_or_else(|| Status::invalid_argument("msg is not a DNS query"))?;
        Ok(QueryResponse { msg })
    }
}

/// The route of `SERVICES[INDEX]`. The router needs one type for each name.
#[derive(Clone)]
struct Service<const INDEX: usize>(Arc<Dataplane>);

impl<const INDEX: usize> NamedService for Service<INDEX> {
    const NAME: &'static str = SERVICES[INDEX];
}

impl<const INDEX: usize> tower::Service<http::Request<Body>> for Service<INDEX> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let dataplane = Arc::clone(&self.0);
        Box::pin(
            async move { Ok(dataplane.serve(request).await.unwrap_or_else(Status::into_http)) },
        )
    }
}
