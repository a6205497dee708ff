//! An Envoy that gets its configuration from a renderer in the test, without an agent.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use bytes::{Buf, Bytes, BytesMut};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use mesh::plan::Update;
use product_tests::mesh::{Proxy, RunningProxy, envoy};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use xds::proto::{DeltaDiscoveryRequest, Message};
use xds::{Changes, Progress, Release, Renderer, Session};

/// Name of a cluster in the bootstrap that nothing listens behind.
pub(super) const STATIC_CLUSTER: &str = "operator";

type Frames = mpsc::Sender<Result<Frame<Bytes>, Infallible>>;

struct Server {
    renderer: Renderer,
    session: Session,
    started: Instant,
    responses: Option<Frames>,
}

impl Server {
    fn flush(&mut self) {
        let Some(responses) = &self.responses else { return };
        let now = self.started.elapsed();
        while let Some(response) = self.session.poll(self.renderer.resources(), now) {
            let message = response.encode_to_vec();
            let length = u32::try_from(message.len()).unwrap().to_be_bytes();
            let frame = [&[0][..], &length, &message].concat();
            drop(responses.try_send(Ok(Frame::data(frame.into()))));
        }
    }
}

pub(super) struct Envoy {
    pub(super) proxy: RunningProxy,
    server: Arc<Mutex<Server>>,
    _runtime: Runtime,
}

impl Envoy {
    /// Starts Envoy, and waits until it has accepted `update` and serves its listeners.
    pub(super) fn start(scratch: &Scratch, update: &Update) -> Self {
        Self::start_with(scratch, update, &[])
    }

    /// Like [`Self::start`], with additional flags.
    pub(super) fn start_with(scratch: &Scratch, update: &Update, flags: &[&str]) -> Self {
        Self::start_as(Release::default(), scratch, update, flags)
    }

    /// Like [`Self::start_with`], with the resources that `release` would get.
    pub(super) fn start_as(
        release: Release,
        scratch: &Scratch,
        update: &Update,
        flags: &[&str],
    ) -> Self {
        let mut renderer = Renderer::default().for_release(release);
        renderer.apply(update);
        let (session, started) = (Session::default(), Instant::now());
        let server = Arc::new(Mutex::new(Server { renderer, session, started, responses: None }));
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let (xds_port, admin_port) = (ports::free_port(), ports::free_port());
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, xds_port));
        let (listener, shared) = (runtime.block_on(listener).unwrap(), Arc::clone(&server));
        runtime.spawn(async move {
            let stream = listener.accept().await.unwrap().0;
            stream.set_nodelay(true).unwrap();
            let service = service_fn(|request| {
                let (sender, receiver) = mpsc::channel(1024);
                shared.lock().unwrap().responses = Some(sender);
                tokio::spawn(read_requests(request, Arc::clone(&shared)));
                let response = Response::builder().header("content-type", "application/grpc");
                std::future::ready(response.body(StreamBody::new(ReceiverStream::new(receiver))))
            });
            let connection = http2::Builder::new(TokioExecutor::new());
            drop(connection.serve_connection(TokioIo::new(stream), service).await);
        });
        let bootstrap = scratch.write("envoy.json", &bootstrap(xds_port, admin_port).to_string());
        let mut command = Command::new(envoy::binary());
        command.arg("--config-path").arg(bootstrap.unwrap()).args(flags);
        command.args(["--concurrency", "1", "--disable-hot-restart", "--log-level", "warn"]);
        command.args(["--reject-unknown-dynamic-fields", "--file-flush-interval-msec", "100"]);
        let proxy = RunningProxy {
            id: "envoy".into(),
            proxy: Proxy::Envoy,
            port: 0,
            admin_port: Some(admin_port),
            token: None,
            process: scratch.spawn("envoy", command).unwrap(),
        };
        let mut envoy = Self { proxy, server, _runtime: runtime };
        envoy.change(|_| Changes::new());
        envoy
    }

    /// Changes the resources, and waits until Envoy uses them.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut Renderer) -> Changes) {
        self.send(change);
        self.proxy.wait("nothing is warming", |proxy| {
            let warming = proxy.stat("listener_manager.total_listeners_warming", "")?
                + proxy.stat("cluster_manager.warming_clusters", "")?;
            let is_ready = warming == 0 && proxy.stat("listener_manager.workers_started", "")? == 1;
            is_ready.then_some(()).ok_or_else(|| format!("{warming} resources are warming"))
        });
    }

    pub(super) fn apply(&mut self, update: &Update) {
        self.change(|renderer| renderer.apply(update));
    }

    /// Like [`Self::apply`], but waits only until Envoy has accepted the resources.
    pub(super) fn offer(&mut self, update: &Update) {
        self.send(|renderer| renderer.apply(update));
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        self.server.lock().unwrap().renderer.warnings()
    }

    fn send(&mut self, change: impl FnOnce(&mut Renderer) -> Changes) {
        {
            let Server { renderer, session, .. } = &mut *self.server.lock().unwrap();
            let changes = change(renderer);
            session.invalidate(&changes, renderer.resources());
        }
        let rejection = self.proxy.wait("it has accepted its configuration", |_| {
            let mut server = self.server.lock().unwrap();
            server.flush();
            match server.session.progress(server.started.elapsed()) {
                Progress::Synced => Ok(None),
                Progress::Rejected(rejection) => Ok(Some(rejection.clone())),
                other => Err(format!("{other:?}")),
            }
        });
        assert_eq!(rejection, None);
    }
}

async fn read_requests(request: Request<Incoming>, server: Arc<Mutex<Server>>) {
    let (mut body, mut buffer) = (request.into_body(), BytesMut::new());
    while let Some(Ok(frame)) = body.frame().await {
        buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
        while let Some(mut prefix) = buffer.get(1..5) {
            let end = 5 + prefix.get_u32() as usize;
            if buffer.len() < end {
                break;
            }
            let request = DeltaDiscoveryRequest::decode(&buffer.split_to(end)[5..]).unwrap();
            let server = &mut *server.lock().unwrap();
            let now = server.started.elapsed();
            server.session.receive(&request, server.renderer.resources(), now).unwrap();
            server.flush();
        }
    }
}

fn bootstrap(xds_port: u16, admin_port: u16) -> Value {
    let address = |port| json!({"socket_address": {"address": "127.0.0.1", "port_value": port}});
    let options = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
    let cluster = |name: &str, port: u16| {
        let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": address(port)}}]}]);
        json!({
            "name": name,
            "load_assignment": {"cluster_name": name, "endpoints": endpoints},
            "typed_extension_protocol_options": {options: {
                "@type": format!("type.googleapis.com/{options}"),
                "explicit_http_config": {"http2_protocol_options": {}},
            }},
        })
    };
    let ads = json!({"ads": {}, "resource_api_version": "V3"});
    let clusters = [cluster("xds", xds_port), cluster(STATIC_CLUSTER, ports::free_port())];
    let limits = json!({"re2.max_program_size.error_level": 1_048_576});
    json!({
        "node": {"id": "test", "cluster": "test"},
        "admin": {"address": address(admin_port)},
        "layered_runtime": {"layers": [{"name": "base", "static_layer": limits}]},
        "static_resources": {"clusters": clusters},
        "dynamic_resources": {"cds_config": ads, "lds_config": ads, "ads_config": {
            "api_type": "DELTA_GRPC",
            "transport_api_version": "V3",
            "grpc_services": [{"envoy_grpc": {"cluster_name": "xds"}}],
        }},
    })
}
