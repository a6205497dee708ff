//! Tests ACL login against local mock identity providers.

mod providers;

use std::{
    sync::{Arc, Mutex},
    time::{SystemTime, UNIX_EPOCH},
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::AclCluster;

/// Mock HTTP server that records requests. The handler maps a path to a body, or to a full response
/// built by [`raw_response`].
struct MockServer {
    url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl MockServer {
    async fn start(handler: impl Fn(&str, &str) -> Option<String> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (base_url, recorded) = (url.clone(), requests.clone());
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !is_complete_request(&request) {
                    if stream.read_buf(&mut request).await.unwrap_or(0) == 0 {
                        break;
                    }
                }
                let request = String::from_utf8_lossy(&request).into_owned();
                let path = request.split(' ').nth(1).unwrap_or_default().to_owned();
                let reply = handler(&base_url, &path);
                recorded.lock().unwrap().push(request);
                let text = match reply {
                    Some(raw) if raw.starts_with("HTTP/1.1 ") => raw,
                    Some(xml) if xml.starts_with('<') => {
                        raw_response("200 OK\r\ncontent-type: text/xml", &xml)
                    }
                    Some(body) => raw_response("200 OK", &body),
                    None => raw_response("404 Not Found", ""),
                };
                let _ = stream.write_all(text.as_bytes()).await;
            }
        });
        Self { url, requests }
    }
}

/// Builds a raw HTTP response. `head` is the status plus any header lines.
fn raw_response(head: &str, body: &str) -> String {
    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// STS `GetCallerIdentity` response for a session of the role `shop`.
const CALLER_IDENTITY_XML: &str = "<GetCallerIdentityResponse><GetCallerIdentityResult>\
    <Arn>arn:aws:sts::123456789012:assumed-role/shop/s</Arn><UserId>AROA:s</UserId>\
    <Account>123456789012</Account></GetCallerIdentityResult></GetCallerIdentityResponse>";

fn is_complete_request(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request).to_lowercase();
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    body.len() >= length.map_or(0, |length| length.parse().unwrap())
}

pub(super) fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

pub(super) fn sign_jwt(key: &KeyPair, claims: &Value) -> String {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let text = format!("{}.{}", part(&json!({"alg": "EdDSA", "kid": "k1"})), part(claims));
    let signature = key.sign(text.as_bytes()).unwrap();
    format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fn login_body(method: &str, bearer: &str) -> Value {
    json!({"AuthMethod": method, "BearerToken": bearer, "Meta": {"pod": "p1"}})
}

#[tokio::test(flavor = "multi_thread")]
async fn jwt_login_applies_binding_rules() {
    let acl = AclCluster::start().await;
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let method = json!({
        "Name": "j",
        "Type": "jwt",
        "MaxTokenTTL": "5m",
        "Config": {
            "BoundIssuer": "corp",
            "BoundAudiences": ["consul"],
            "JWTValidationPubKeys": [key.public_key_pem()],
            "ClaimMappings": {"name": "name"},
            "ListClaimMappings": {"groups": "groups"},
        },
    });
    assert_eq!(acl.put("/v1/acl/auth-method", method).await["MaxTokenTTL"], "5m0s");
    let claims = |audience: &str| json!({"iss": "corp", "aud": audience, "iat": unix_now(), "name": "Web", "groups": ["dev"]});
    let good = sign_jwt(&key, &claims("consul"));
    let log_in = async |bearer: &str| {
        acl.call_as("unknown", "POST", "/v1/acl/login", &login_body("j", bearer)).await
    };
    assert_eq!(log_in(&good).await.status_and_body(), (403, "Permission denied"), "no rule yet");
    let rule = json!({
        "AuthMethod": "j",
        "BindType": "service",
        "BindName": "${value.name}",
        "Selector": "\"dev\" in list.groups",
    });
    acl.put("/v1/acl/binding-rule", rule).await;
    let token = log_in(&good).await.json();
    assert_eq!(token["ServiceIdentities"], json!([{"ServiceName": "web"}]));
    assert_eq!(token["Description"], "token created via login: {\"pod\":\"p1\"}");
    assert!(token["Local"] == true && token["ExpirationTime"].is_string());

    let untrusted_key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    for (bearer, text) in [
        (
            sign_jwt(&untrusted_key, &claims("consul")),
            "no known key successfully validated the token signature",
        ),
        (
            sign_jwt(&key, &claims("x")),
            "error validating claims: aud claim does not match any bound audience",
        ),
        (String::new(), "missing jwt"),
    ] {
        assert_eq!(log_in(&bearer).await.status_and_body(), (500, text));
    }
    let secret = token["SecretID"].as_str().unwrap();
    let logout =
        async |secret: &str| acl.call_as(secret, "POST", "/v1/acl/logout", &Value::Null).await;
    assert_eq!(logout(secret).await.body, "true");
    assert_eq!(logout(secret).await.status_and_body(), (403, "ACL not found"));

    let token = log_in(&good).await.json();
    acl.call("DELETE", "/v1/acl/auth-method/j", Value::Null).await;
    assert_eq!(logout(token["SecretID"].as_str().unwrap()).await.status, 403);
    let unknown = log_in(&good).await;
    assert_eq!(unknown.status_and_body(), (403, "ACL not found: auth method \"j\" not found"));
    acl.cluster.agent.shutdown().await;
}

/// Covers acl/A-35 and acl/A-57 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn jwt_login_fetches_keys_by_discovery_or_jwks_url() {
    let acl = AclCluster::start().await;
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let raw = URL_SAFE_NO_PAD.encode(key.public_key_raw());
    let provider = MockServer::start(move |base_url, path| match path {
        "/.well-known/openid-configuration" => {
            Some(json!({"issuer": base_url, "jwks_uri": format!("{base_url}/keys")}).to_string())
        }
        "/keys" => {
            let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "k1", "use": "sig", "x": raw});
            Some(json!({"keys": [key]}).to_string())
        }
        _ => None,
    })
    .await;
    let url = &provider.url;
    for (name, source) in [
        ("disc", json!({"OIDCDiscoveryURL": url, "JWTSupportedAlgs": ["EdDSA"]})),
        ("jwks", json!({"JWKSURL": format!("{url}/keys")})),
    ] {
        let method = json!({"Name": name, "Type": "jwt", "Config": source});
        let created = acl.call("PUT", "/v1/acl/auth-method", method).await;
        assert!(created.headers["x-consul-warning"].contains("set MaxTokenTTL"), "{created:?}");
        let rule = json!({"AuthMethod": name, "BindType": "service", "BindName": "web"});
        acl.put("/v1/acl/binding-rule", rule).await;
        let bearer =
            sign_jwt(&key, &json!({"iss": url, "iat": unix_now(), "exp": unix_now() + 600}));
        let token = acl.call("POST", "/v1/acl/login", login_body(name, &bearer)).await;
        assert_eq!(token.json()["ServiceIdentities"][0]["ServiceName"], "web", "{name}");
    }
    for (config, reason) in [
        (json!({"JWKSURL": format!("{url}/absent")}), "error checking JWKSURL"),
        (json!({"JWTValidationPubKeys": ["nope"]}), "error parsing public key"),
    ] {
        let method = json!({"Name": "x", "Type": "jwt", "Config": config});
        let rejected = acl.call("PUT", "/v1/acl/auth-method", method).await;
        let text = format!("Invalid Auth Method: {reason}");
        assert!(rejected.status == 500 && rejected.body.starts_with(&text), "{rejected:?}");
    }
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_iam_login_forwards_signed_request() {
    let acl = AclCluster::start().await;
    let aws = MockServer::start(|_, _| Some(CALLER_IDENTITY_XML.to_owned())).await;
    let config = json!({
        "BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/shop"],
        "STSEndpoint": aws.url,
    });
    acl.put("/v1/acl/auth-method", json!({"Name": "w", "Type": "aws-iam", "Config": config})).await;
    let rule = json!({
        "AuthMethod": "w",
        "BindType": "service",
        "BindName": "${entity_name}",
        "Selector": "account_id==123456789012",
    });
    acl.put("/v1/acl/binding-rule", rule).await;
    let encoded = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
    let bearer = json!({
        "iam_http_request_method": "POST",
        "iam_request_url": encoded(&format!("{}/", aws.url)),
        "iam_request_headers": encoded(r#"{"Authorization":["signed by the caller"]}"#),
        "iam_request_body": encoded("Action=GetCallerIdentity&Version=2011-06-15"),
    });
    let token = acl.call("POST", "/v1/acl/login", login_body("w", &bearer.to_string())).await;
    assert_eq!(token.json()["ServiceIdentities"][0]["ServiceName"], "shop");
    let requests = aws.requests.lock().unwrap().join("\n");
    assert!(
        requests.contains("signed by the caller") && requests.ends_with("Version=2011-06-15"),
        "{requests}"
    );
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_iam_binding_rules_select_on_role_path_and_tags() {
    let acl = AclCluster::start().await;
    let aws = MockServer::start(|_, path| {
        let reply = match path {
            "/sts/" => CALLER_IDENTITY_XML,
            "/iam/" => {
                "<GetRoleResponse><GetRoleResult><Role><Path>/eu/</Path>\
                 <Arn>arn:aws:iam::123456789012:role/eu/shop</Arn>\
                 <RoleId>AROA</RoleId><RoleName>shop</RoleName><Tags><member><Value>web</Value>\
                 <Key>service</Key></member></Tags></Role></GetRoleResult></GetRoleResponse>"
            }
            _ => return None,
        };
        Some(reply.to_owned())
    })
    .await;
    let config = json!({
        "BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/eu/*"],
        "EnableIAMEntityDetails": true,
        "IAMEntityTags": ["service"],
        "STSEndpoint": format!("{}/sts", aws.url),
        "IAMEndpoint": format!("{}/iam", aws.url),
    });
    acl.put("/v1/acl/auth-method", json!({"Name": "w", "Type": "aws-iam", "Config": config})).await;
    for (selector, name) in [
        ("entity_path==\"/eu/\" and entity_tags.service==web", "${entity_tags.service}"),
        ("entity_tags.service==db", "db"),
    ] {
        let rule = json!({"AuthMethod": "w", "BindType": "service", "BindName": name, "Selector": selector});
        acl.put("/v1/acl/binding-rule", rule).await;
    }
    let encoded = |text: &str| base64::engine::general_purpose::STANDARD.encode(text);
    let headers = json!({
        "Authorization": ["signed for STS"],
        "X-Consul-Iam-Getentity-Method": ["POST"],
        "X-Consul-Iam-Getentity-Url": ["https://iam.amazonaws.com/"],
        "X-Consul-Iam-Getentity-Headers": [r#"{"Authorization":["signed for IAM"]}"#],
        "X-Consul-Iam-Getentity-Body": ["Action=GetRole&RoleName=shop&Version=2010-05-08"],
    });
    let bearer = json!({
        "iam_http_request_method": "POST",
        "iam_request_url": encoded("https://sts.amazonaws.com/"),
        "iam_request_headers": encoded(&headers.to_string()),
        "iam_request_body": encoded("Action=GetCallerIdentity&Version=2011-06-15"),
    });
    let token = acl.call("POST", "/v1/acl/login", login_body("w", &bearer.to_string())).await;
    let identities = token.json()["ServiceIdentities"].clone();
    assert_eq!(identities.as_array().map(Vec::len), Some(1), "{identities}");
    assert_eq!(identities[0]["ServiceName"], "web");
    // The AWS signatures cover all headers including `Host`, so the headers must be forwarded
    // unchanged.
    let requests = aws.requests.lock().unwrap().clone();
    let has = |request: &str, line: &str| request.to_lowercase().contains(&line.to_lowercase());
    assert!(has(&requests[0], "\r\nhost: sts.amazonaws.com\r\n"), "{requests:?}");
    assert!(has(&requests[0], "\r\nx-consul-iam-getentity-method: post\r\n"), "{requests:?}");
    assert!(has(&requests[1], "\r\nhost: iam.amazonaws.com\r\n"), "{requests:?}");
    assert!(has(&requests[1], "signed for IAM"), "{requests:?}");
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oidc_login_completes_authorization_code_flow() {
    let acl = AclCluster::start().await;
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let nonce = Arc::new(Mutex::new(String::new()));
    let shared_nonce = nonce.clone();
    let provider = MockServer::start(move |base_url, path| {
        let reply = match path {
            "/.well-known/openid-configuration" => json!({
                "issuer": base_url,
                "authorization_endpoint": format!("{base_url}/authorize"),
                "token_endpoint": format!("{base_url}/token"),
                "userinfo_endpoint": format!("{base_url}/userinfo"),
                "jwks_uri": format!("{base_url}/keys"),
            }),
            "/keys" => {
                let x = URL_SAFE_NO_PAD.encode(key.public_key_raw());
                json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "k1", "x": x}]})
            }
            "/token" => {
                let nonce = shared_nonce.lock().unwrap().clone();
                let claims = json!({"iss": base_url, "sub": "1", "aud": "consul", "iat": unix_now(), "exp": unix_now() + 60, "nonce": nonce});
                json!({"access_token": "a", "id_token": sign_jwt(&key, &claims)})
            }
            "/userinfo" => json!({"sub": "1", "name": "Ann"}),
            _ => return None,
        };
        Some(reply.to_string())
    })
    .await;
    let config = json!({
        "OIDCDiscoveryURL": provider.url,
        "OIDCClientID": "consul",
        "OIDCClientSecret": "hunter2",
        "AllowedRedirectURIs": ["http://localhost:8550/oidc/callback"],
        "JWTSupportedAlgs": ["EdDSA"],
        "ClaimMappings": {"name": "name"},
    });
    let method = json!({"Name": "p", "Type": "oidc", "MaxTokenTTL": "5m", "Config": config});
    acl.put("/v1/acl/auth-method", method).await;
    let rule = json!({"AuthMethod": "p", "BindType": "service", "BindName": "${value.name}"});
    acl.put("/v1/acl/binding-rule", rule).await;

    let begin = async |redirect: &str| {
        let body = json!({"AuthMethod": "p", "RedirectURI": redirect, "ClientNonce": "mine"});
        acl.call_as("", "POST", "/v1/acl/oidc/auth-url", &body).await
    };
    let rejected = begin("http://elsewhere/").await;
    assert_eq!(rejected.status_and_body(), (500, "unauthorized redirect_uri: http://elsewhere/"));
    let started = begin("http://localhost:1234/oidc/callback").await.json();
    let url = started["AuthURL"].as_str().unwrap().to_owned();
    assert!(url.starts_with(&format!("{}/authorize?", provider.url)), "{url}");
    let field = |name: &str| {
        let mut pairs = url.split(['?', '&']).filter_map(|pair| pair.split_once('='));
        pairs.find(|pair| pair.0 == name).unwrap().1.to_owned()
    };
    *nonce.lock().unwrap() = field("nonce");
    let end = async |nonce: &str| {
        let body =
            json!({"AuthMethod": "p", "State": field("state"), "Code": "c", "ClientNonce": nonce});
        acl.call_as("", "POST", "/v1/acl/oidc/callback", &body).await
    };
    let rejected = end("theirs").await;
    let text = "Provider login failed: Expired or missing OAuth state.";
    assert_eq!(rejected.status_and_body(), (500, text));
    assert_eq!(end("mine").await.json()["ServiceIdentities"][0]["ServiceName"], "ann");
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refetches_provider_keys_only_for_unknown_key() {
    let acl = AclCluster::start().await;
    let [old, new] = [(); 2].map(|()| KeyPair::generate_for(&PKCS_ED25519).unwrap());
    let published = Arc::new(Mutex::new(old.public_key_raw().to_vec()));
    let shared_key = published.clone();
    let provider = MockServer::start(move |base_url, path| {
        let x = URL_SAFE_NO_PAD.encode(&*shared_key.lock().unwrap());
        let reply = match path {
            "/keys" => json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}]}),
            _ => json!({"issuer": base_url, "jwks_uri": format!("{base_url}/keys")}),
        };
        Some(reply.to_string())
    })
    .await;
    let config = json!({"OIDCDiscoveryURL": provider.url, "JWTSupportedAlgs": ["EdDSA"]});
    let method = json!({"Name": "j", "Type": "jwt", "Config": config});
    acl.put("/v1/acl/auth-method", method.clone()).await;
    let rule = json!({"AuthMethod": "j", "BindType": "service", "BindName": "web"});
    acl.put("/v1/acl/binding-rule", rule).await;
    // Logs in, and returns the response status and the number of requests sent to the provider.
    let log_in = async |key: &KeyPair| {
        provider.requests.lock().unwrap().clear();
        let bearer = sign_jwt(
            key,
            &json!({"iss": provider.url, "iat": unix_now(), "exp": unix_now() + 600}),
        );
        let reply = acl.call("POST", "/v1/acl/login", login_body("j", &bearer)).await;
        (reply.status, provider.requests.lock().unwrap().len())
    };
    assert_eq!([log_in(&old).await, log_in(&old).await], [(200, 2), (200, 0)]);
    *published.lock().unwrap() = new.public_key_raw().to_vec();
    assert_eq!([log_in(&new).await, log_in(&new).await], [(200, 2), (200, 0)]);
    assert_eq!(log_in(&old).await, (500, 2), "the old key was withdrawn");
    acl.put("/v1/acl/auth-method/j", method).await;
    assert_eq!(log_in(&new).await, (200, 2), "updating the method clears its key cache");
    acl.cluster.agent.shutdown().await;
}
