//! Sends generated calls through Envoy and through the built-in proxy, and compares what the client
//! and the application see. `DIFFERENTIAL_SEED` and `DIFFERENTIAL_CALLS` select another run.

mod application;
mod client;
mod generate;
mod message;

use product_tests::mesh::{
    self, ClusterSpec, GatewaySpec, MeshCluster, Proxy, RunningProxy, Service, ServiceSpec,
};
use product_tests::random::Random;
use product_tests::scratch::Scratch;
use serde_json::json;
use tokio::runtime::Runtime;

use self::application::{Application, MAX_STREAMS};
use self::generate::{Behaviour, Call, Upstream};
use self::message::Message;

/// A caller and its upstreams, all with one kind of proxy.
struct Deployment {
    application: Application,
    web: Service,
    runtime: Runtime,
    _proxies: Vec<RunningProxy>,
}

#[derive(Debug, PartialEq, Eq)]
struct Observation {
    requests: Vec<Message>,
    /// `None` if the call failed without a complete response.
    response: Option<Message>,
}

impl Deployment {
    fn start(cluster: &MeshCluster, proxy: Proxy) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let application = Application::start(&runtime);
        let name = |base: &str| format!("{base}-{proxy:?}").to_lowercase();
        let [http1, http2, gateway, failover] = Upstream::ALL.map(|it| name(&it.label()));
        cluster.set_protocol(&http2, "http2");
        for service in [&http1, &http2] {
            let route = json!({
                "Match": {"HTTP": {"Header": [{"Name": "x-retry", "Present": true}]}},
                "Destination": {
                    "NumRetries": 2, "RetryOnStatusCodes": [409],
                    "RequestHeaders": {"Set": {"x-share": "100%%"}},
                },
            });
            cluster.write_config(
                &json!({"Kind": "service-router", "Name": service, "Routes": [route]}),
            );
        }
        cluster.write_config(&json!({
            "Kind": "service-resolver", "Name": failover, "Failover": {"*": {"Service": http1}},
        }));
        cluster.write_config(&json!({
            "Kind": "terminating-gateway", "Name": name("edge"), "Services": [{"Name": gateway}],
        }));
        cluster.register(ServiceSpec::new(&gateway, application.http1_port).without_sidecar());
        let web = Upstream::ALL.iter().fold(ServiceSpec::client(&name("web")), |spec, it| {
            spec.upstream_with(&it.label(), json!({"DestinationName": name(&it.label())}))
        });
        let web = cluster.register(web);
        let http1 = cluster.register(ServiceSpec::new(&http1, application.http1_port));
        let http2 = cluster.register(ServiceSpec::new(&http2, application.http2_port));
        let mut proxies =
            Vec::from([&http1, &http2, &web].map(|it| cluster.start_sidecar(it, proxy)));
        proxies.push(cluster.start_gateway(&GatewaySpec::terminating(&name("edge"), &[]), proxy));
        Self { application, web, runtime, _proxies: proxies }
    }

    fn wait_until_ready(&self) {
        for upstream in Upstream::ALL {
            mesh::wait_eq(&format!("{upstream:?} is reachable"), "200", || {
                Ok(self.observe(&Call::plain(upstream)).response.unwrap_or_default().start)
            });
        }
    }

    fn observe(&self, call: &Call) -> Observation {
        let script = self.application.expect(call);
        let port = self.web.upstream(&call.upstream.label());
        let start = || client::start(&self.runtime, port, call, script.id);
        let response = if let Behaviour::Hold(count) = call.behaviour {
            let open = |held| {
                let client = start();
                mesh::wait_eq(&format!("{call:?} arrives"), held, || Ok(script.held()));
                client
            };
            drop((1..=count).map(open).collect::<Vec<_>>());
            mesh::wait_eq(&format!("{call:?} is cancelled"), 0, || Ok(script.held()));
            None
        } else {
            start().and_then(|client| client.response(&self.runtime, call))
        };
        // A proxy answers 503 if it sees the failure before it has sent the head.
        let response =
            response.filter(|it| call.behaviour != Behaviour::Truncate || it.start != "503");
        Observation {
            requests: script.requests(),
            response: response.map(Message::normalize_response),
        }
    }
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[test]
fn client_and_application_see_the_same_through_both_proxies() {
    let scratch = Scratch::new("differential").unwrap();
    let cluster = ClusterSpec::new("east").start(&scratch);
    cluster.write_config(
        &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
    );
    let deployments = Proxy::ALL.map(|proxy| Deployment::start(&cluster, proxy));
    deployments.iter().for_each(Deployment::wait_until_ready);

    let seed = setting("DIFFERENTIAL_SEED", 1);
    let mut random = Random::seeded(seed);
    let generated = (0..setting("DIFFERENTIAL_CALLS", 120)).map(|_| Call::generate(&mut random));
    let behaviour = Behaviour::Hold(2 * MAX_STREAMS + 1);
    let above_stream_limit = Call { behaviour, is_http2: true, ..Call::plain(Upstream::Http2) };
    let mut offers_tls = Call::plain(Upstream::Http1);
    offers_tls.request.headers.extend([("Connection", "Upgrade"), ("Upgrade", "TLS/1.2")]);
    let calls =
        Call::with_every_character().chain([above_stream_limit, offers_tls]).chain(generated);
    let compare = |call: Call| {
        let [envoy, built_in] = deployments.each_ref().map(|it| it.observe(&call));
        // Every generated request is valid, so two equal rejections prove nothing.
        (envoy != built_in || envoy.requests.is_empty())
            .then(|| format!("{call:?}\n   Envoy: {envoy:?}\nbuilt-in: {built_in:?}\n"))
    };
    let differences: Vec<String> =
        calls.map(Call::fit_to_http2).filter_map(compare).take(20).collect();
    assert!(differences.is_empty(), "DIFFERENTIAL_SEED={seed}\n{}", differences.join("\n"));
}
