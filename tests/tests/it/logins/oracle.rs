//! Collects Consul's decisions by logging in to a running server.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use product_tests::{
    agent::{Agent, AgentSpec},
    poll,
    scratch::Scratch,
};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};

use super::{
    Decisions,
    grammar::{
        Corpus, EXISTING_NAMES, NESTED_POLICY, mapping_method_config, token_claims,
        token_method_configs,
    },
};

const ORACLE_CONFIG: &str = r#"
disable_update_check = true
performance { raft_multiplier = 1 }
acl {
  enabled = true
  tokens {
    initial_management = "aaaaaaaa-0000-0000-0000-00000000000a"
    default = "aaaaaaaa-0000-0000-0000-00000000000a"
  }
}
"#;

/// Number of selectors attached to each auth method. A single login evaluates all selectors of its
/// method.
const SELECTORS_PER_METHOD: usize = 100;

struct Oracle {
    agent: Agent,
    key: KeyPair,
}

fn unix_now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().try_into().unwrap()
}

/// Starts a mock OIDC provider on a loopback port and returns its URL. The provider serves a
/// discovery document and the public key until the process exits.
fn start_provider(key: &KeyPair) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let x = URL_SAFE_NO_PAD.encode(key.public_key_raw());
    // The same document serves as both discovery document and JWKS.
    let body = json!({
        "issuer": url,
        "jwks_uri": format!("{url}/keys"),
        "id_token_signing_alg_values_supported": ["EdDSA"],
        "keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}],
    })
    .to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length";
            drop(write!(stream, "{head}: {}\r\n\r\n{body}", body.len()));
        }
    });
    url
}

impl Oracle {
    fn put(&self, resource: &str, body: &Value) -> Result<Value, String> {
        self.agent.request_json("PUT", &format!("/v1/acl/{resource}"), &body.to_string())
    }

    fn create_method(&self, name: &str, config: &Value) {
        self.put("auth-method", &json!({"Name": name, "Type": "jwt", "Config": config})).unwrap();
    }

    /// Creates a binding rule and returns `true` if it is accepted.
    fn try_create_rule(&self, method: &str, kind: &str, name: &str, selector: &str) -> bool {
        let rule =
            json!({"AuthMethod": method, "BindType": kind, "BindName": name, "Selector": selector});
        let response = self.agent.request("PUT", "/v1/acl/binding-rule", &rule.to_string());
        response.unwrap().status == 200
    }

    /// Logs in with a JWT that contains `claims`, and returns the names of the identities, roles
    /// and policies on the resulting token. The set is empty if the login fails.
    fn log_in(&self, method: &str, claims: &Value) -> BTreeSet<String> {
        let encode_segment = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed =
            format!("{}.{}", encode_segment(&json!({"alg": "EdDSA"})), encode_segment(claims));
        let signature = URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes()).unwrap());
        let body = json!({"AuthMethod": method, "BearerToken": format!("{signed}.{signature}")});
        let token = self.agent.request("POST", "/v1/acl/login", &body.to_string()).unwrap().json();
        let mut names = BTreeSet::new();
        for (list, name) in [
            ("ServiceIdentities", "ServiceName"),
            ("NodeIdentities", "NodeName"),
            ("Roles", "Name"),
            ("Policies", "Name"),
        ] {
            let items = token[list].as_array().into_iter().flatten();
            names.extend(items.map(|item| item[name].as_str().unwrap().to_owned()));
        }
        names
    }

    fn log_in_with_each_claim_set(
        &self,
        method: &str,
        claim_sets: &[Value],
    ) -> Vec<BTreeSet<String>> {
        let log_in = |claims: &Value| {
            let mut claims = claims.clone();
            claims["iat"] = json!(unix_now());
            self.log_in(method, &claims)
        };
        claim_sets.iter().map(log_in).collect()
    }
}

pub(super) fn collect_decisions(binary: &Path, corpus: &Corpus) -> Decisions {
    let scratch = Scratch::new("logins").unwrap();
    let spec = AgentSpec {
        extra_hcl: ORACLE_CONFIG.to_owned(),
        ..AgentSpec::new(binary, "oracle", "dc1")
    };
    let agent = Agent::start(&scratch, spec).unwrap();
    let oracle = Oracle { agent, key: KeyPair::generate_for(&PKCS_ED25519).unwrap() };
    poll::until(poll::WAIT_TIMEOUT, || oracle.put("policy", &json!({"Name": NESTED_POLICY})))
        .unwrap();
    for name in EXISTING_NAMES {
        oracle.put("policy", &json!({"Name": name})).unwrap();
        oracle.put("role", &json!({"Name": name})).unwrap();
    }
    let key = oracle.key.public_key_pem();
    let mut decisions = Decisions::default();
    for (batch, selectors) in corpus.selectors.chunks(SELECTORS_PER_METHOD).enumerate() {
        let method = format!("selectors-{batch}");
        oracle.create_method(&method, &mapping_method_config(&key));
        let store = |(index, selector): (usize, &String)| {
            let service = format!("s{index}");
            oracle.try_create_rule(&method, "service", &service, selector).then_some(service)
        };
        let services: Vec<Option<String>> = selectors.iter().enumerate().map(store).collect();
        let logins = oracle.log_in_with_each_claim_set(&method, &corpus.claims);
        for service in services {
            let matches = |service: String| -> String {
                logins
                    .iter()
                    .map(|names| if names.contains(&service) { '1' } else { '0' })
                    .collect()
            };
            decisions.selectors.push(service.map(matches).unwrap_or_default());
        }
    }
    for (index, (kind, name)) in corpus.names.iter().enumerate() {
        let method = format!("names-{index}");
        oracle.create_method(&method, &mapping_method_config(&key));
        oracle.try_create_rule(&method, kind, name, "");
        let logins = oracle.log_in_with_each_claim_set(&method, &corpus.claims).into_iter();
        decisions
            .names
            .push(logins.map(|mut names| names.pop_first().unwrap_or_default()).collect());
    }
    let provider = start_provider(&oracle.key);
    for (index, config) in token_method_configs(&key, &provider).iter().enumerate() {
        oracle.create_method(&format!("tokens-{index}"), config);
        assert!(oracle.try_create_rule(&format!("tokens-{index}"), "service", "web", ""));
    }
    for case in &corpus.tokens {
        let claims = token_claims(case, &provider, unix_now());
        let names = oracle.log_in(&format!("tokens-{}", case["method"]), &claims);
        decisions.tokens.push(!names.is_empty());
    }
    decisions
}
