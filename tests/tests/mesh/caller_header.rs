//! `caller_header` at proxies that cannot set the header. The built-in proxy's own tests are in its
//! crate, and `renderings` has the spellings, trailers and upgrades for Envoy.

use product_tests::mesh::{self, ClusterSpec, Proxy, ServiceSpec};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::backend::HttpBackend;
use crate::call::{self, HttpCall, marker};
use crate::ports::releases::start_released_sidecar;

/// Sends a request with forged headers, and returns the names of those that have arrived.
fn forge(port: u16, backend: &HttpBackend) -> Result<Vec<String>, String> {
    let marker = marker();
    let request = HttpCall::get("/health").header("x-marker", &marker);
    request.header("X-Consul-Caller", "forged").header("X_Consul_Caller", "forged").send(port)?;
    let headers = backend.find(&marker).ok_or("the request has not arrived")?.headers;
    Ok(headers.into_keys().filter(|name| name.ends_with("caller")).collect())
}

#[test]
fn envoy_removes_a_forged_header_and_reports_that_it_cannot_set_it() {
    mesh::envoy::binary();
    let scratch = Scratch::new("caller-header-envoy").unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    let backend = HttpBackend::start("api");
    cluster.set_protocol("api", "http");
    let exposed = ports::free_port();
    let path = json!({"Path": "/health", "ListenerPort": exposed, "LocalPathPort": backend.port});
    let api = ServiceSpec::new("api", backend.port).proxy("Expose", json!({"Paths": [path]}));
    let mut api = cluster.register(api);
    let web = cluster.register(ServiceSpec::client("web").upstream("api"));
    let envoy = cluster.start_sidecar(&api, Proxy::Envoy);
    let _web = cluster.start_sidecar(&web, Proxy::BuiltIn);
    let expect = |count: usize| {
        for port in [web.upstream("api"), exposed] {
            let description = format!("{count} forged headers pass port {port}");
            mesh::wait_eq(&description, count, || Ok(forge(port, &backend)?.len()));
        }
    };
    expect(2);

    api.registration["Connect"]["SidecarService"]["Proxy"]["Config"] =
        json!({"caller_header": true});
    cluster.request("PUT", "/v1/agent/service/register", &api.registration);
    expect(0);
    cluster.wait_for("/v1/connect/proxy-status?service=api", |proxies| {
        proxies[0]["LastReport"]["Warnings"].to_string().contains("caller_header")
    });
    envoy.assert_no_rejections();
}

#[test]
#[ignore = "release: upgrade"]
fn running_proxy_of_the_last_release_is_closed() {
    let scratch = Scratch::new("caller-header-old").unwrap();
    let cluster = ClusterSpec::new("dc1").start(&scratch);
    let backend = HttpBackend::start("api");
    cluster.set_protocol("api", "http");
    let api = cluster.register(ServiceSpec::new("api", backend.port));
    let web = cluster.register(ServiceSpec::client("web").upstream("api"));
    let _old = start_released_sidecar(&cluster, &api);
    let _web = cluster.start_sidecar(&web, Proxy::BuiltIn);
    let port = web.upstream("api");
    call::wait_for_http(port, "/", "api");

    let mut changed = api.registration.clone();
    changed["Connect"]["SidecarService"]["Proxy"]["Config"] = json!({"caller_header": true});
    cluster.request("PUT", "/v1/agent/service/register", &changed);
    mesh::wait_eq("the listener is closed", true, || Ok(forge(port, &backend).is_err()));
    // A direct call shows that the sidecar itself refuses, whatever its health.
    let client = crate::tls_client::TlsClient::as_service(&cluster, "web");
    let is_served = || client.get(api.public_port, "api", "").is_ok_and(|it| it.ends_with("api"));
    mesh::wait_eq("a direct call fails", false, || Ok(is_served()));

    cluster.request("PUT", "/v1/agent/service/register", &api.registration);
    call::wait_for_http(port, "/", "api");
    assert!(is_served());
}
