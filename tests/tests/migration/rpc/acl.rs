//! The responses from which an agent decides access, and callers without a certificate.

use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

use pki::{AgentCaParams, AgentCertParams, AgentId, ClientCaBundle, RpcSettings, RpcTlsConfig};
use product_tests::agent::Agent;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

use super::client::*;

fn put(server: &Agent, path: &str, body: &Value) -> Value {
    server.request_json("PUT", &format!("/v1/{path}"), &body.to_string()).unwrap()
}

/// Returns the secret of a new token and the ID of its policy.
fn create_token(server: &Agent, name: &str, namespace: &str, rules: &str) -> (Value, Value) {
    let policy = json!({"Name": name, "Namespace": namespace, "Rules": rules});
    let id = put(server, "acl/policy", &policy)["ID"].clone();
    let token = json!({"Namespace": namespace, "Policies": [{"ID": id}]});
    (put(server, "acl/token", &token)["SecretID"].clone(), id)
}

fn read_token(session: &mut Session, secret: &Value) -> Result<Value, String> {
    session.call("ACL.TokenRead", &json!({"TokenID": secret, "TokenIDType": "secret"}))
}

#[test]
fn token_resolves_only_its_own_policies() {
    let server = start_server("");
    let mut session = Session::new(&server);
    let (secret, own) = create_token(&server, "own", "default", "operator = \"read\"");
    let (_, other) = create_token(&server, "other", "default", "operator = \"deny\"");
    let accessor = read_token(&mut session, &secret).unwrap()["Token"]["AccessorID"].clone();
    assert!(read_token(&mut session, &accessor).unwrap_err().ends_with("ACL not found"));
    let both = json!({"Token": secret, "PolicyIDs": [own, other]});
    assert_eq!(session.call("ACL.PolicyResolve", &both).unwrap_err(), "Permission denied");

    let links = json!({"Policies": [{"ID": own}, {"ID": other}]});
    put(&server, &format!("acl/token/{}", accessor.as_str().unwrap()), &links);
    let policies = session.call("ACL.PolicyResolve", &both).unwrap()["Policies"].clone();
    assert_eq!(policies.as_array().unwrap().len(), 2);
    // The agent caches parsed rules by this hash.
    assert_ne!(policies[0]["Hash"], policies[1]["Hash"]);
}

#[test]
fn token_that_consul_would_misread_is_not_found() {
    let server = start_server("");
    let mut session = Session::new(&server);
    put(&server, "namespace", &json!({"Name": "team"}));
    let grant = "service_prefix \"\" { policy = \"write\" }\n";
    let deny =
        |name| format!("{grant}namespace {name:?} {{ service \"db\" {{ policy = \"deny\" }} }}");
    for (name, namespace, rules, is_usable) in [
        ("foreign", "team", grant.to_owned(), false),
        ("denies-here", "default", deny("default"), false),
        ("denies-elsewhere", "default", deny("team"), true),
    ] {
        let (secret, policy) = create_token(&server, name, namespace, &rules);
        let resolve = json!({"Token": secret, "PolicyIDs": [policy]});
        for result in
            [read_token(&mut session, &secret), session.call("ACL.PolicyResolve", &resolve)]
        {
            assert_eq!(result.is_ok(), is_usable, "{name}: {result:?}");
            assert!(result.err().is_none_or(|error| error.ends_with("ACL not found")));
        }
    }
}

#[test]
fn caller_without_a_certificate_can_only_obtain_that_of_an_agent() {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    let lifetime = Duration::from_secs(86_400);
    let server_name = "server.dc1.consul".to_owned();
    let ca = pki::new_agent_ca(&AgentCaParams { lifetime, ..Default::default() }, now).unwrap();
    let dns_names = vec![server_name.clone()];
    let params = AgentCertParams { dns_names, lifetime, for_agents: true, ..Default::default() };
    let leaf =
        pki::issue_agent_certificate(&ca.certificate, &ca.private_key, &params, now).unwrap();
    let scratch = Scratch::new("consul-rpc-tls").unwrap();
    let files =
        [("ca", &ca.certificate), ("cert", &leaf.certificate), ("key", leaf.private_key.expose())]
            .map(|(name, pem)| format!("{name}_file = {:?}\n", scratch.write(name, pem).unwrap()));
    let tls = format!("tls {{ internal_rpc {{ {} verify_incoming = true }} }}", files.concat());
    let server = start_server(&format!("{tls}\nauto_encrypt {{ allow_tls = true }}"));

    let mut authority = ClientCaBundle::new();
    authority.add_pem(ca.certificate.as_bytes()).unwrap();
    let settings = RpcSettings {
        authority: Some(authority),
        dial_with_tls: true,
        server_name,
        ..Default::default()
    };
    let (config, name) = RpcTlsConfig::new(&settings).unwrap().client().unwrap();
    let mut stream =
        StreamOwned::new(ClientConnection::new(config, name).unwrap(), connect(&server, 7));
    let mut call = |method, token: &str, csr: &str| {
        stream.write_all(&request(method, &json!({"Token": token, "CSR": csr}))).unwrap();
        let [header, body] =
            [(); 2].map(|()| to_json(&rmpv::decode::read_value(&mut stream).unwrap()));
        (header["Error"].as_str().unwrap().to_owned(), body)
    };
    let id = AgentId { partition: "default".into(), datacenter: "dc1".into(), node: "n".into() };
    let of_agent = id.generate_csr(&[], &[]).unwrap().csr_pem;
    let uri = "spiffe://cccccccc-cccc-cccc-cccc-cccccccccccc.consul/ns/default/dc/dc1/svc/web";
    let of_service = pki::generate_service_csr(uri).unwrap().csr_pem;
    assert!(call("ConnectCA.Sign", "root", &of_service).0.contains("can't find method"));
    assert!(call("AutoEncrypt.Sign", "root", &of_service).0.contains("client agent"));
    assert!(call("AutoEncrypt.Sign", "", &of_agent).0.starts_with("Permission denied"));
    let (error, signed) = call("AutoEncrypt.Sign", "root", &of_agent);
    assert_eq!(signed["IssuedCert"]["Agent"], "n", "{error}");
    assert_eq!(signed["ManualCARoots"], json!([ca.certificate]));
}
