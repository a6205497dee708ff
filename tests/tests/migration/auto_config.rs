//! `auto_config` for Proconsul's and Consul's client agents.

use std::{
    fs,
    io::Write,
    net::{TcpListener, TcpStream},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use product_tests::{
    agent::{Agent, AgentSpec, Role, consul_command},
    binary::{self, Build},
    poll, ports,
    scratch::Scratch,
};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};
use tokio_rustls::rustls::{ClientConnection, StreamOwned};

const TIMEOUT: Duration = Duration::from_secs(90);
const ROOT_TOKEN: &str = "0b6ad1ac-5a39-4b1c-9a38-5a1b4f0cf3a1";
const CA: &str = r#"tls { defaults { ca_file = "consul-agent-ca.pem" verify_outgoing = true } }"#;
/// A name that the ACL API would reject in a node identity.
const NODE: &str = "Web.1";

struct Fixture {
    servers: Vec<Agent>,
    issuer: KeyPair,
    scratch: Scratch,
}

fn ours() -> PathBuf {
    binary::path(Build::Plain).unwrap()
}

fn sign(issuer: &KeyPair, node: &str, expiry: u64) -> String {
    let claims = json!({"sub": node.to_lowercase(), "aud": "consul", "nbf": 1, "exp": expiry});
    let encode = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let text = format!("{}.{}", encode(json!({"alg": "EdDSA"})), encode(claims));
    format!("{text}.{}", URL_SAFE_NO_PAD.encode(issuer.sign(text.as_bytes()).unwrap()))
}

fn wait_for_log(agent: &Agent, text: &str) {
    let find = || Some(agent.process.log()).filter(|log| !log.contains(text)).map_or(Ok(()), Err);
    poll::until(TIMEOUT, find).unwrap_or_else(|log| panic!("no {text:?} in:\n{log}"));
}

impl Fixture {
    /// Starts a leader and a follower.
    fn start() -> Self {
        let scratch = Scratch::new("auto-config").unwrap();
        for args in ["tls ca create", "tls cert create -server"] {
            let mut command = consul_command(&ours());
            command.args(args.split(' ')).current_dir(scratch.dir());
            assert!(command.output().unwrap().status.success());
        }
        let issuer = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let hcl = format!(
            r#"{CA} encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
            tls {{ internal_rpc {{ verify_incoming = true verify_server_hostname = true
              cert_file = "dc1-server-consul-0.pem" key_file = "dc1-server-consul-0-key.pem" }} }}
            acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT_TOKEN}" }} }}
            auto_config {{ authorization {{ enabled = true static {{
              jwt_validation_pub_keys = [{:?}] bound_audiences = ["consul"]
              claim_mappings {{ sub = "node" }} claim_assertions = ["value.node == \"${{node}}\""]
            }} }} }}"#,
            issuer.public_key_pem()
        );
        let mut servers = Vec::<Agent>::new();
        for (name, role) in [("leader", Role::Bootstrap), ("follower", Role::Server)] {
            let join_ports = servers.iter().map(|it| it.spec.serf_lan_port).collect();
            let spec = AgentSpec::new(&ours(), name, "dc1");
            let spec = AgentSpec { role, join_ports, extra_hcl: hcl.clone(), ..spec };
            let mut server = Agent::start(&scratch, spec).unwrap();
            server.token = Some(ROOT_TOKEN.to_owned());
            servers.push(server);
        }
        Self { servers, issuer, scratch }
    }

    fn write_intro_token(&self, token: &str) {
        self.scratch.write("intro.jwt", token).unwrap();
    }

    fn write_valid_intro_token(&self) {
        self.write_intro_token(&sign(&self.issuer, NODE, u32::MAX.into()));
    }

    /// Starts a client agent that knows only the CA and the follower's address.
    fn launch(&self, binary: PathBuf) -> Agent {
        let extra_hcl = format!(
            r#"{CA} auto_config {{ enabled = true intro_token_file = "intro.jwt"
              server_addresses = ["{}"] }}"#,
            self.servers[1].spec.server_address()
        );
        let spec = AgentSpec::new(&ours(), NODE, "dc1");
        let spec = AgentSpec { role: Role::Client, binary, extra_hcl, ..spec };
        Agent::launch(&self.scratch, spec).unwrap()
    }

    /// Restarts the client agent with new node metadata, which only its agent token can register.
    fn restart(&self, mut client: Agent, binary: PathBuf, run: &str) -> Agent {
        client.spec.binary = binary;
        let base = client.spec.extra_hcl.split("\nnode_meta").next().unwrap();
        client.spec.extra_hcl = format!("{base}\nnode_meta {{ {run} = \"yes\" }}");
        let client = client.kill_and_relaunch().unwrap();
        assert_registers(&client, run);
        assert_eq!(self.token_accessors().len(), 1);
        client
    }

    /// Makes a call as a Consul agent without a certificate does. Returns the error and the body.
    fn call(&self, method: &str, body: &rmpv::Value) -> (String, String) {
        let mut socket = TcpStream::connect(self.servers[0].spec.server_address()).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.write_all(&[7]).unwrap();
        let ca = fs::read_to_string(self.scratch.path("consul-agent-ca.pem")).unwrap();
        let mut config = (*pki::https_client_config(&ca, Vec::new).unwrap()).clone();
        config.alpn_protocols.clear();
        let tls = ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(tls, socket);
        let mut request = rmp_serde::to_vec(&json!({"ServiceMethod": method, "Seq": 1})).unwrap();
        rmpv::encode::write_value(&mut request, body).unwrap();
        stream.write_all(&request).unwrap();
        let [header, body] = [(); 2].map(|()| rmpv::decode::read_value(&mut stream).unwrap());
        let body = String::from_utf8_lossy(body.as_slice().unwrap_or_default());
        (header["Error"].as_str().unwrap().to_owned(), body.into_owned())
    }

    fn token_accessors(&self) -> Vec<String> {
        let tokens = self.servers[0].request_json("GET", "/v1/acl/tokens", "").unwrap();
        let tokens = tokens.as_array().unwrap().iter().filter(|it| it["NodeIdentities"].is_array());
        tokens.map(|token| token["AccessorID"].as_str().unwrap().to_owned()).collect()
    }

    fn response_file(&self) -> PathBuf {
        self.scratch.path(&format!("{NODE}-data/auto-config.json"))
    }

    fn response(&self) -> Value {
        serde_json::from_slice(&fs::read(self.response_file()).unwrap()).unwrap_or_default()
    }

    /// Rotates the root, and waits until the client agent has persisted a cross-signed certificate.
    fn rotate_root(&self) {
        let config = json!({"Provider": "consul", "Config": {"PrivateKeyType": "ec", "PrivateKeyBits": 384}});
        let path = "/v1/connect/ca/configuration";
        self.servers[0].request_json("PUT", path, &config.to_string()).unwrap();
        let length =
            || self.response()["Certificate"]["CertPEM"].to_string().matches("BEGIN").count();
        poll::until(TIMEOUT, || (length() == 2).then_some(()).ok_or("not renewed")).unwrap();
    }
}

fn assert_registers(client: &Agent, meta_key: &str) {
    let path = format!("/v1/catalog/node/{NODE}?token={ROOT_TOKEN}");
    let is_synced = |it: &Value| it["Node"]["Meta"][meta_key].is_string();
    client.wait_for_json(&path, TIMEOUT, meta_key, is_synced).unwrap();
    assert_eq!(client.request("GET", "/v1/agent/self", "").unwrap().status, 403);
}

#[test]
fn intro_token_must_be_valid_for_the_node() {
    let fixture = Fixture::start();
    let client = fixture.launch(ours());
    wait_for_log(&client, "cannot read auto_config.intro_token_file");
    let other_issuer = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    for (token, error) in [
        (sign(&other_issuer, NODE, u32::MAX.into()), "no known key"),
        (sign(&fixture.issuer, NODE, 1_000), "expired"),
        (sign(&fixture.issuer, "db", u32::MAX.into()), "Failed JWT claim assertion"),
    ] {
        fixture.write_intro_token(&token);
        wait_for_log(&client, error);
        assert!(!client.process.log().contains(&token));
    }
    assert!(fixture.token_accessors().is_empty() && !fixture.response_file().exists());
    assert!(client.request("GET", "/v1/agent/self", "").is_err());
}

#[test]
fn consuls_request_obtains_only_the_nodes_own_certificate() {
    let fixture = Fixture::start();
    let jwt = sign(&fixture.issuer, "web", u32::MAX.into());
    let request = |csr: &str| {
        let mut message = Vec::new();
        for (field, text) in [(2, "web"), (5, jwt.as_str()), (7, csr)] {
            // A protobuf string with a length of two bytes.
            message.extend([(field << 3) | 2, text.len() as u8 | 0x80, (text.len() >> 7) as u8]);
            message.extend(text.bytes());
        }
        fixture.call("AutoConfig.InitialConfiguration", &rmpv::Value::Binary(message))
    };
    let csr = |partition: &str, node: &str| {
        let id = pki::AgentId {
            partition: partition.into(),
            datacenter: "dc1".into(),
            node: node.into(),
        };
        id.generate_csr(&[], &[]).unwrap().csr_pem
    };
    let uri = "spiffe://cccccccc-cccc-cccc-cccc-cccccccccccc.consul/ns/default/dc/dc1/svc/web";
    let of_service = pki::generate_service_csr(uri).unwrap().csr_pem;
    for other in [csr("default", "db"), csr("team", "web"), of_service] {
        let (error, _) = request(&other);
        assert!(error.contains("does not identify"), "{error}");
    }
    let (error, response) = request(&csr("default", "web"));
    assert!(response.contains("/agent/client/dc/dc1/id/web"), "{error}");
    assert_eq!(fixture.token_accessors().len(), 1);
    for _ in 0..5 {
        assert_eq!(request(&csr("default", "web")).0, "");
    }
    assert_eq!(fixture.token_accessors().len(), 4, "further requests get the newest token");
    let (error, _) = fixture.call("AutoEncrypt.Sign", &rmpv::Value::Map(Vec::new()));
    assert!(error.contains("set auto_encrypt.allow_tls"), "{error}");
}

#[test]
fn client_needs_its_intro_token_only_without_valid_credentials() {
    let fixture = Fixture::start();
    fixture.write_valid_intro_token();
    let client = fixture.launch(ours());
    assert_registers(&client, "consul-network-segment");
    assert_eq!(fs::metadata(fixture.response_file()).unwrap().permissions().mode() & 0o777, 0o600);

    fixture.write_intro_token("expired");
    let mut client = fixture.restart(client, ours(), "persisted");
    fixture.rotate_root();

    fixture.write_valid_intro_token();
    for run in ["deleted-token", "untrusted-certificate"] {
        client.process.kill().unwrap();
        let path = format!("/v1/acl/token/{}", fixture.token_accessors()[0]);
        fixture.servers[0].request_json("DELETE", &path, "").unwrap();
        if run == "untrusted-certificate" {
            let other = rcgen::generate_simple_self_signed([]).unwrap();
            let mut response = fixture.response();
            response["Certificate"]["CertPEM"] = other.cert.pem().into();
            response["Certificate"]["PrivateKeyPEM"] = other.signing_key.serialize_pem().into();
            fs::write(fixture.response_file(), response.to_string()).unwrap();
        }
        client = fixture.restart(client, ours(), run);
    }

    client.process.kill().unwrap();
    fs::write(fixture.response_file(), "{}").unwrap();
    wait_for_log(&client.kill_and_relaunch().unwrap(), "auto-config.json is damaged");
}

#[test]
fn client_with_dead_join_addresses_returns_through_server_addresses() {
    let fixture = Fixture::start();
    let leader = fixture.servers[0].spec.serf_lan_port;
    // A former address of the leader, which never responds.
    let _silent = TcpListener::bind(("127.0.0.2", leader)).unwrap();
    fixture.write_valid_intro_token();
    let mut client = fixture.launch(ours());
    assert_registers(&client, "consul-network-segment");
    for (stored, needs_intro_token) in [
        (format!("127.0.0.2:{leader}"), false),
        (format!("127.0.0.1:{}", ports::free_port()), true),
    ] {
        // The servers would contact a failed member by themselves, but not one that has left.
        assert!(client.cli(&["leave", &format!("-token={ROOT_TOKEN}")]).unwrap().status.success());
        client.process.wait(TIMEOUT).unwrap();
        let mut response = fixture.response();
        response["Config"]["Gossip"]["RetryJoinLAN"] = json!([stored]);
        fs::write(fixture.response_file(), response.to_string()).unwrap();
        if needs_intro_token {
            fixture.write_valid_intro_token();
        } else {
            fixture.write_intro_token("expired");
        }
        client = Agent::launch(&fixture.scratch, client.spec.clone()).unwrap();
        assert_registers(&client, "consul-network-segment");
    }
}

#[test]
#[ignore = "release: consul"]
fn either_program_continues_from_the_others_response() {
    for [first, second] in [[binary::oracle(), ours()], [ours(), binary::oracle()]] {
        let fixture = Fixture::start();
        fixture.write_valid_intro_token();
        let client = fixture.launch(first.clone());
        assert_registers(&client, "consul-network-segment");
        fixture.write_intro_token("expired");
        let client = fixture.restart(client, second, "replaced");
        fixture.rotate_root();
        fixture.restart(client, first, "restored");
    }
}
