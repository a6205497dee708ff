//! Key sets that are withdrawn, unreachable, untrusted or missing.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};

use product_tests::mesh::{self, ClusterSpec, MeshCluster, Proxy};
use product_tests::ports;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use tokio_rustls::rustls::{self, ServerConfig, ServerConnection, StreamOwned};

use super::issuer::{Issuer, provider_entry};
use super::target::{Target, bearer, start_caller, wait_for_verdict};
use crate::backend::{HttpBackend, listen};
use crate::call::{HttpCall, marker};
use crate::test_ca::TestCa;

#[derive(Default)]
struct ServerState {
    /// With `None`, the server never responds.
    jwks: Option<String>,
    failed_handshakes: usize,
}

/// Serves a key set over TLS as `localhost`, until the process ends.
fn start_key_server(ca: &TestCa, port: u16) -> Arc<Mutex<ServerState>> {
    let (certificate, key) = ca.issue(&["DNS=localhost"]);
    let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.unwrap().with_no_client_auth().with_single_cert(chain, key);
    let config = Arc::new(config.unwrap());
    let state = Arc::<Mutex<ServerState>>::default();
    let shared = Arc::clone(&state);
    let listener = listen(port);
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let session = ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = StreamOwned::new(session, socket);
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || {
                while BufReader::new(&mut stream)
                    .lines()
                    .map_while(Result::ok)
                    .any(|it| it.is_empty())
                {
                    let Some(jwks) = shared.lock().unwrap().jwks.clone() else { continue };
                    let text =
                        format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{jwks}", jwks.len());
                    drop(stream.write_all(text.as_bytes()).and_then(|()| stream.flush()));
                }
                shared.lock().unwrap().failed_handshakes +=
                    usize::from(stream.conn.is_handshaking());
            });
        }
    });
    state
}

fn provider(key_set: &Value) -> Value {
    json!({"Kind": "jwt-provider", "Name": "sso", "Issuer": "sso", "JSONWebKeySet": key_set})
}

fn remote(origin: &str, port: u16, ca: Option<&TestCa>) -> Value {
    let tls = ca.map(|ca| json!({"TLSCertificates": {"TrustedCA": {"InlineString": ca.root_pem}}}));
    provider(&json!({"Remote": {
        "URI": format!("{origin}:{port}/keys"), "CacheDuration": "200ms", "RequestTimeoutMs": 900,
        "RetryPolicy": {"NumRetries": 1, "RetryPolicyBackOff": {"BaseInterval": "10ms"}},
        "JWKSCluster": tls,
    }}))
}

/// Waits until the target has broken off a handshake with the key server, and refuses the call.
fn wait_for_distrust(target: &Target, call: &HttpCall, server: &Mutex<ServerState>) {
    let failures = || server.lock().unwrap().failed_handshakes;
    let before = failures();
    mesh::wait_eq("the key server is not trusted", (true, true), || {
        Ok((failures() > before, target.send(&target.callers[0], call)?.is_none()))
    });
}

/// The caller's pooled connection to Envoy predates the filter that removes the payload header.
fn check_first_rule(cluster: &MeshCluster, envoy: &Target, issuer: &Issuer) {
    let caller = &envoy.callers[0];
    let mut entry = issuer.entry();
    entry["Forwarding"] = json!({"HeaderName": "X-Claims"});
    cluster.write_config(&entry);
    envoy.set_rules(cluster, &Value::Null, &[]);
    envoy.wait_for_caller(caller, &HttpCall::get("/"), true);
    let permissions = [
        json!({"Action": "allow", "HTTP": {"PathExact": "/a"}, "JWT": {"Providers": [{"Name": "sso"}]}}),
        json!({"Action": "allow", "HTTP": {"PathPrefix": "/"}}),
    ];
    envoy.set_rules(cluster, &Value::Null, &permissions);
    mesh::wait_eq("Envoy has the rule", true, || {
        Ok(envoy.proxy.admin("/config_dump")?.contains("jwt_payload_sso"))
    });
    let forged = HttpCall::get("/").header("x-claims", "forged");
    let received = mesh::wait("a request arrives", || {
        envoy.send(caller, &forged)?.ok_or_else(|| "denied".to_owned())
    });
    assert_eq!(received.headers.get("x-claims"), None);
    envoy.set_rules(cluster, &Value::Null, &permissions[..1]);
    envoy.wait_for_caller(caller, &HttpCall::get("/"), false);
}

/// Keeps calls arriving at the target's sidecar while its own registration is critical.
fn register_without_checks(cluster: &MeshCluster, target: &Target) {
    let name = format!("{}-sidecar-proxy", target.name);
    let port = cluster.get(&format!("/v1/agent/service/{name}"))["Port"].take();
    let service = json!({
        "Kind": "connect-proxy", "Service": name, "Port": port,
        "Proxy": {"DestinationServiceName": target.name},
    });
    let row = json!({"Node": "unchecked", "Address": "127.0.0.1", "Service": service});
    cluster.request("PUT", "/v1/catalog/register", &row);
}

#[test]
fn faulty_key_set_admits_no_token_and_recovers() {
    let scratch = Scratch::new("jwt-keys").unwrap();
    let cluster = ClusterSpec::new("east").with_acls().with_client_agent().start(&scratch);
    let mut targets = Proxy::ALL.map(|proxy| Target::with_sidecar(&cluster, proxy));
    let _web = start_caller(&cluster, "", Proxy::BuiltIn, false, &mut targets);
    let old = Issuer::new("sso");
    let new = Issuer::new("sso");
    let [old_call, call] = [&old, &new].map(|issuer| bearer("/", &issuer.sign(&json!({}))));
    let apply = |entry: &Value, is_admitted| {
        cluster.write_config(entry);
        wait_for_verdict(&targets, &call, is_admitted);
    };
    check_first_rule(&cluster, &targets[0], &new);
    let plain_server = HttpBackend::start(&new.jwks());
    cluster.write_config(&remote("http://127.0.0.1", plain_server.port, None));
    let jwt = json!({"Providers": [{"Name": "sso"}]});
    targets.iter().for_each(|target| target.set_rules(&cluster, &jwt, &[]));
    wait_for_verdict(&targets, &call, true);

    // Cached keys expire although their server is away.
    drop(plain_server);
    wait_for_verdict(&targets, &call, false);
    mesh::wait_eq("the built-in proxy logs the cause", true, || {
        Ok(targets[1].proxy.log().contains("admits no token: cannot load keys from 127.0.0.1"))
    });
    mesh::wait_eq("Envoy responds with the cause", "Jwks remote fetch is failed", || {
        let mut headers = call.send(targets[0].callers[0].port)?.headers;
        Ok(headers.remove("x-consul-jwt-error-sso").unwrap_or_default())
    });

    // The server withdraws a key, stops responding, and recovers.
    let ca = TestCa::new("keys");
    let port = ports::free_port();
    let server = start_key_server(&ca, port);
    let serve = |issuer: Option<&Issuer>| server.lock().unwrap().jwks = issuer.map(Issuer::jwks);
    serve(Some(&old));
    cluster.write_config(&remote("https://localhost", port, Some(&ca)));
    wait_for_verdict(&targets, &old_call, true);
    serve(Some(&new));
    wait_for_verdict(&targets, &call, true);
    wait_for_verdict(&targets, &old_call, false);
    serve(None);
    wait_for_verdict(&targets, &call, false);
    serve(Some(&new));
    wait_for_verdict(&targets, &call, true);

    // The certificate has another name, or is from another CA than the given or the system's.
    let mut untrusted = vec![
        remote("https://127.0.0.1", port, Some(&ca)),
        remote("https://localhost", port, Some(&TestCa::new("other"))),
    ];
    let has_system_roots = Path::new("/etc/ssl/certs/ca-certificates.crt").exists();
    untrusted.extend(has_system_roots.then(|| remote("https://localhost", port, None)));
    for entry in &untrusted {
        cluster.write_config(entry);
        targets.iter().for_each(|target| wait_for_distrust(target, &call, &server));
        apply(&new.entry(), true);
    }

    // Envoy can use neither a point that is not on its curve nor a missing file, and must not keep
    // the previous keys.
    let zero = "A".repeat(43);
    let keys = json!({"keys": [{"kty": "EC", "crv": "P-256", "x": zero, "y": zero}]});
    apply(&provider_entry("sso", &keys.to_string()), false);
    apply(&new.entry(), true);
    targets.iter().for_each(|target| target.proxy.assert_no_rejections());
    register_without_checks(&cluster, &targets[0]);
    apply(&provider(&json!({"Local": {"Filename": scratch.path("keys.json")}})), false);
    // Otherwise the file could exist before Envoy first looks for it.
    mesh::wait_eq("Envoy also rejects a retry", true, || {
        let stats = targets[0].proxy.stats()?;
        Ok(stats.iter().any(|(name, count)| name.ends_with(".update_rejected") && *count >= 2))
    });
    scratch.write("keys.json", &new.jwks()).unwrap();
    wait_for_verdict(&targets, &call, true);

    // A TCP service cannot check tokens.
    targets.iter().for_each(|target| cluster.set_protocol(&target.name, "tcp"));
    for target in &targets {
        let path = format!("/{}", marker());
        mesh::wait_eq("the listener is closed", true, || {
            let is_closed = target.proxy.proxy == Proxy::Envoy
                || target.proxy.log().contains("which a TCP connection cannot carry");
            Ok(HttpCall::get(&path).send(target.callers[0].port).is_err() && is_closed)
        });
        assert!(!target.backend.has_received(&path));
    }
    if !has_system_roots {
        project::skip("ca-certificates is not installed");
    }
}
