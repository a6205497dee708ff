//! A client that makes the calls of a starting `consul-dataplane` and its Envoy, in their order.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::stream::poll_fn;
use hyper::http::uri::PathAndQuery;
use tokio::sync::{mpsc, watch};
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;
use wire::acl::{LOGIN, LoginRequest, LoginResponse};
use wire::dataplane::{BOOTSTRAP_PARAMS, FEATURES, GetEnvoyBootstrapParamsRequest};
use wire::serverdiscovery::WATCH_SERVERS;
use xds::ResourceType::{self, Cluster, Endpoints, Extension, Listener, Secret};
use xds::proto::{DeltaDiscoveryRequest, DeltaDiscoveryResponse, Message};
use xds::traffic::Log;

use super::reporter::{find_key, report_calls};
use crate::cases::xds::{PATH, envoy_node, request};

pub(super) const UPSTREAMS: usize = 5;
pub(super) const JWT_PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE74UWBFpo6EMayW+3BS+ssakTtBuq
WAJ3pmyUTzM4DwW5rXBkQKnjM7QRj2KC4z1k0zhZ6/uEyF19Nclw+pBrrw==
-----END PUBLIC KEY-----";
/// A JWT for the subject `pod` that expires in 2100.
const JWT: &str = "eyJhbGciOiJFUzI1NiIsInR5cCI6IkpXVCJ9.\
    eyJzdWIiOiJwb2QiLCJpYXQiOjEsIm5iZiI6MSwiZXhwIjo0MTAyNDQ0ODAwfQ.\
    -GZtx5vClSmdabigDtHVwSOTd2CcHleEXdDI1VKIXG5gI39_MhbLoJOq7zM-sWzOYgY6vibG1hXhMKvDcNMYtg";

pub(super) type Error = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct Pod {
    /// Also the name of its auth method.
    pub(super) service: String,
    pub(super) node: String,
    pub(super) proxy_id: String,
}

pub(super) struct Dataplane {
    requests: mpsc::Sender<DeltaDiscoveryRequest>,
    responses: Streaming<DeltaDiscoveryResponse>,
    _servers: Streaming<()>,
    port: u16,
    /// The names of the filter chains of its upstreams.
    chains: Vec<String>,
    /// `None` while the server wants no reports.
    report_key: watch::Sender<Option<String>>,
}

struct Connection {
    grpc: Grpc<Channel>,
    token: String,
}

impl Connection {
    async fn prepare<T>(&mut self, body: T) -> Result<Request<T>, Error> {
        self.grpc.ready().await?;
        let mut request = Request::new(body);
        request.metadata_mut().insert("x-consul-token", self.token.parse()?);
        Ok(request)
    }

    /// Makes a call with one request. Returns its first response, and the stream of the others.
    async fn call<T: Message + 'static, R: Message + Default + 'static>(
        &mut self,
        path: &'static str,
        message: T,
    ) -> Result<(R, Streaming<R>), Error> {
        let request = self.prepare(message).await?;
        let path = PathAndQuery::from_static(path);
        let response = self.grpc.server_streaming(request, path, ProstCodec::<T, R>::new()).await?;
        let mut responses = response.into_inner();
        Ok((responses.message().await?.ok_or("no response")?, responses))
    }
}

impl Dataplane {
    /// Also returns the time from the login to a complete configuration.
    pub(super) async fn start(
        port: u16,
        pod: Pod,
        makes_calls: bool,
    ) -> Result<(Self, Duration), Error> {
        let channel = Endpoint::from_shared(format!("http://127.0.0.1:{port}"))?.connect().await?;
        let mut connection = Connection { grpc: Grpc::new(channel), token: String::new() };
        let start = Instant::now();
        let login = LoginRequest {
            auth_method: pod.service,
            bearer_token: JWT.into(),
            ..Default::default()
        };
        let (response, _) = connection.call::<_, LoginResponse>(LOGIN, login).await?;
        connection.token = response.token.ok_or("no token")?.secret_id;
        connection.call::<_, ()>(FEATURES, ()).await?;
        let ((), servers) = connection.call::<_, ()>(WATCH_SERVERS, ()).await?;
        let parameters = GetEnvoyBootstrapParamsRequest {
            node_name: pod.node.clone(),
            service_id: pod.proxy_id.clone(),
            ..Default::default()
        };
        connection.call::<_, ()>(BOOTSTRAP_PARAMS, parameters).await?;

        let mut node = envoy_node(&pod.proxy_id);
        node.extensions = makes_calls.then_some(xds::NodeExtensions::ALL);
        node.metadata.get_or_insert_default().fields.insert("node_name".into(), pod.node.into());
        let (requests, mut receiver) = mpsc::channel(4);
        requests.send(DeltaDiscoveryRequest { node: Some(node), ..request(Cluster) }).await?;
        let stream = connection.prepare(poll_fn(move |cx| receiver.poll_recv(cx))).await?;
        let path = PathAndQuery::from_static(PATH);
        let response = connection.grpc.streaming(stream, path, ProstCodec::default()).await?;
        let mut this = Self {
            requests,
            responses: response.into_inner(),
            _servers: servers,
            port,
            chains: Vec::new(),
            report_key: watch::Sender::default(),
        };
        this.fetch_configuration().await?;
        Ok((this, start.elapsed()))
    }

    /// Acknowledges responses and reports calls until the stream fails.
    pub(super) async fn follow(mut self) -> Error {
        let chains = std::mem::take(&mut self.chains);
        let reporting = Box::pin(report_calls(self.port, chains, self.report_key.subscribe()));
        let following = async {
            loop {
                if let Err(error) = self.next().await {
                    return error;
                }
            }
        };
        tokio::select! {
            error = following => error,
            Err(error) = reporting => error,
        }
    }

    async fn fetch_configuration(&mut self) -> Result<(), Error> {
        let mut content = Vec::new();
        let mut clusters = self.receive(Cluster, UPSTREAMS + 1, &mut content).await?;
        clusters.retain(|name| name.starts_with("db-"));
        let services = clusters.iter().filter_map(|name| name.split_once(".internal."));
        self.chains = services
            .map(|(name, _)| format!("upstream.{}", name.replacen('.', ".default.", 1)))
            .collect();
        self.fetch(Endpoints, clusters, &mut content).await?;
        self.requests.send(request(Listener)).await?;
        self.receive(Listener, UPSTREAMS + 1, &mut content).await?;
        // Consul puts certificates and intentions into the clusters and listeners, and names none.
        let secrets = find_strings(&content, &["leaf/", "roots/", "callers/"]);
        let extensions = find_strings(&content, &["intentions/"]);
        self.fetch(Secret, secrets, &mut content).await?;
        self.fetch(Extension, extensions, &mut content).await?;
        let text = String::from_utf8_lossy(&content);
        if !text.contains("PRIVATE KEY") || !text.contains("rbac.v3.RBAC") {
            return Err("the configuration lacks its certificate or its intentions".into());
        }
        Ok(())
    }

    async fn fetch(
        &mut self,
        kind: ResourceType,
        names: BTreeSet<String>,
        content: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let count = names.len();
        if count > 0 {
            let resource_names_subscribe = names.into_iter().collect();
            self.requests
                .send(DeltaDiscoveryRequest { resource_names_subscribe, ..request(kind) })
                .await?;
        }
        self.receive(kind, count, content).await.map(drop)
    }

    /// Waits for `count` resources of a type, appends them to `content` and returns their names.
    async fn receive(
        &mut self,
        kind: ResourceType,
        count: usize,
        content: &mut Vec<u8>,
    ) -> Result<BTreeSet<String>, Error> {
        let mut names = BTreeSet::new();
        while names.len() < count {
            let response = self.next().await?;
            if response.type_url != kind.type_url() {
                continue;
            }
            for resource in response.resources {
                content.extend_from_slice(&resource.resource.ok_or("empty resource")?.value);
                names.insert(resource.name);
            }
        }
        Ok(names)
    }

    async fn next(&mut self) -> Result<DeltaDiscoveryResponse, Error> {
        let response = self.responses.message().await?.ok_or("the stream has ended")?;
        let kind = ResourceType::from_type_url(&response.type_url).ok_or("unknown type")?;
        if let Some(cluster) = response.resources.iter().find(|it| it.name == Log::Calls.cluster())
        {
            self.report_key
                .send_replace(cluster.resource.as_ref().and_then(|it| find_key(&it.value)));
        }
        let response_nonce = response.nonce.clone();
        self.requests.send(DeltaDiscoveryRequest { response_nonce, ..request(kind) }).await?;
        Ok(response)
    }
}

/// Returns the short strings with one of the prefixes that are field 1 of a protobuf message.
fn find_strings(encoded: &[u8], prefixes: &[&str]) -> BTreeSet<String> {
    let string_at = |start: usize| {
        let [0x0a, length, rest @ ..] = encoded.get(start..)? else { return None };
        let text = str::from_utf8(rest.get(..usize::from(*length))?).ok()?;
        prefixes.iter().any(|prefix| text.starts_with(prefix)).then(|| text.to_owned())
    };
    (0..encoded.len()).filter_map(string_at).collect()
}
