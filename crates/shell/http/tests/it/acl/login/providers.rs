//! Tests login against mock providers that fail, use other response formats, or require extra
//! client authentication.

use std::sync::atomic::{AtomicUsize, Ordering};

use auth::Jwt;
use base64::engine::general_purpose::STANDARD;

use super::*;

/// Creates an auth method named `m` and a binding rule that binds it to the service identity
/// `name`.
async fn create_auth_method(acl: &AclCluster, kind: &str, config: Value, name: &str) {
    let method = json!({"Name": "m", "Type": kind, "MaxTokenTTL": "5m", "Config": config});
    acl.put("/v1/acl/auth-method", method).await;
    let rule = json!({"AuthMethod": "m", "BindType": "service", "BindName": name});
    acl.put("/v1/acl/binding-rule", rule).await;
}

/// Starts a server that sends these responses in order, then 404.
async fn start_scripted_server(responses: Vec<String>) -> MockServer {
    let next = AtomicUsize::new(0);
    MockServer::start(move |_, _| responses.get(next.fetch_add(1, Ordering::SeqCst)).cloned()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_sts_and_accepts_only_xml() {
    let acl = AclCluster::start().await;
    let busy = raw_response("503 x\r\nretry-after: 0", "");
    let expired = "<ErrorResponse><Error><Code>ExpiredToken</Code></Error></ErrorResponse>";
    let sts = start_scripted_server(vec![
        busy.clone(),
        CALLER_IDENTITY_XML.to_owned(),
        raw_response("200 OK\r\ncontent-type: application/json", CALLER_IDENTITY_XML),
        raw_response("307 x\r\nlocation: /", ""),
        raw_response("403 x", expired),
        busy.clone(),
        busy,
    ])
    .await;
    let config = json!({
        "BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/shop"],
        "STSEndpoint": sts.url,
        "MaxRetries": 1,
    });
    create_auth_method(&acl, "aws-iam", config, "${entity_name}").await;
    let bearer = json!({
        "iam_http_request_method": "POST",
        "iam_request_url": STANDARD.encode(format!("{}/", sts.url)),
        "iam_request_headers": STANDARD.encode(r#"{"Accept":["application/json"]}"#),
        "iam_request_body": STANDARD.encode("Action=GetCallerIdentity&Version=2011-06-15"),
    });
    let body = login_body("m", &bearer.to_string());
    let token = acl.call("POST", "/v1/acl/login", body.clone()).await;
    assert_eq!(token.json()["ServiceIdentities"][0]["ServiceName"], "shop");
    for reason in
        ["is not text/xml", "returned 307", "403 Forbidden (ExpiredToken)", "returned 503"]
    {
        let rejected = acl.call("POST", "/v1/acl/login", body.clone()).await;
        assert!(rejected.status == 500 && rejected.body.contains(reason), "{rejected:?}");
    }
    let requests = sts.requests.lock().unwrap().clone();
    assert_eq!(requests.len(), 7);
    assert!(!requests.concat().to_lowercase().contains("accept:"), "{requests:?}");
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kubernetes_login_retries_on_429_and_requires_valid_ca() {
    let acl = AclCluster::start().await;
    let user = json!({"username": "system:serviceaccount:shop:web", "uid": "u"});
    let api = start_scripted_server(vec![
        raw_response("429 x\r\nretry-after: 0", ""),
        json!({"status": {"authenticated": true, "user": user}}).to_string(),
        "{}".to_owned(),
    ])
    .await;
    let jwt = sign_jwt(&KeyPair::generate_for(&PKCS_ED25519).unwrap(), &json!({}));
    let config = |ca: &str| json!({"Host": api.url, "CACert": ca, "ServiceAccountJWT": jwt});
    for (kind, config, setting) in [
        ("kubernetes", config("nope"), "CACert"),
        ("jwt", json!({"JWKSURL": api.url, "JWKSCACert": "nope"}), "JWKSCACert"),
    ] {
        let method = json!({"Name": "m", "Type": kind, "Config": config});
        let rejected = acl.call("PUT", "/v1/acl/auth-method", method).await;
        let text = format!(
            "Invalid Auth Method: error checking {setting}: no valid PEM certificate found"
        );
        assert_eq!(rejected.status_and_body(), (500, &*text));
    }
    let ca = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap().cert.pem();
    create_auth_method(&acl, "kubernetes", config(&ca), "${serviceaccount.name}").await;
    let token = acl.call("POST", "/v1/acl/login", login_body("m", &jwt)).await;
    assert_eq!(token.json()["ServiceIdentities"][0]["ServiceName"], "web", "{token:?}");
    acl.cluster.agent.shutdown().await;
}

fn form_param(text: &str, name: &str) -> String {
    let mut pairs = text.split(['?', '&', '\n']).filter_map(|pair| pair.split_once('='));
    pairs.find(|pair| pair.0 == name).unwrap_or_else(|| panic!("{name}: {text}")).1.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn oidc_login_uses_pkce_client_assertion_and_signed_userinfo() {
    let acl = AclCluster::start().await;
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let nonce = Arc::new(Mutex::new(None::<String>));
    let expected = nonce.clone();
    let provider = MockServer::start(move |base_url, path| {
        let x = URL_SAFE_NO_PAD.encode(key.public_key_raw());
        Some(match (path, expected.lock().unwrap().clone()) {
            ("/keys", _) => json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}]}).to_string(),
            ("/token", None) => {
                raw_response("400 x", r#"{"error":"invalid_client","error_description":"expired"}"#)
            }
            ("/token", Some(nonce)) => {
                let claims =
                    json!({"iss": base_url, "sub": "1", "aud": "c", "exp": unix_now() + 3_600, "nonce": nonce});
                json!({"access_token": "a", "id_token": sign_jwt(&key, &claims)}).to_string()
            }
            ("/userinfo", _) => raw_response(
                "200 OK\r\ncontent-type: application/jwt",
                &sign_jwt(&key, &json!({"sub": "1", "name": "Ann"})),
            ),
            _ => json!({
                "issuer": base_url,
                "authorization_endpoint": format!("{base_url}/authorize"),
                "token_endpoint": format!("{base_url}/token"),
                "userinfo_endpoint": format!("{base_url}/userinfo"),
                "jwks_uri": format!("{base_url}/keys"),
                "id_token_signing_alg_values_supported": ["EdDSA"],
            })
            .to_string(),
        })
    })
    .await;
    let client_key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let config = |pem: &str| {
        json!({
            "OIDCDiscoveryURL": provider.url,
            "OIDCClientID": "c",
            "OIDCClientAssertion": {"PrivateKey": {"PemKey": pem}},
            "AllowedRedirectURIs": ["http://localhost/back"],
            "ClaimMappings": {"name": "name"},
        })
    };
    let bad = json!({"Name": "m", "Type": "oidc", "MaxTokenTTL": "5m", "Config": config("nope")});
    let rejected = acl.call("PUT", "/v1/acl/auth-method", bad).await;
    assert!(rejected.body.contains("PemKey must be an unencrypted RSA"), "{rejected:?}");
    create_auth_method(&acl, "oidc", config(&client_key.serialize_pem()), "${value.name}").await;

    let begin = json!({"AuthMethod": "m", "RedirectURI": "http://localhost/back"});
    let started = acl.call_as("", "POST", "/v1/acl/oidc/auth-url", &begin).await.json();
    let url = started["AuthURL"].as_str().unwrap();
    assert_eq!(form_param(url, "code_challenge_method"), "S256");
    let end = json!({"AuthMethod": "m", "State": form_param(url, "state"), "Code": "x"});
    let rejected = acl.call_as("", "POST", "/v1/acl/oidc/callback", &end).await;
    assert!(rejected.body.contains("400 Bad Request (invalid_client: expired)"), "{rejected:?}");
    *nonce.lock().unwrap() = Some(form_param(url, "nonce"));
    let token = acl.call_as("", "POST", "/v1/acl/oidc/callback", &end).await;
    assert_eq!(token.json()["ServiceIdentities"][0]["ServiceName"], "ann", "{token:?}");

    let requests = provider.requests.lock().unwrap().clone();
    let request = requests.iter().rfind(|request| request.starts_with("POST /token")).unwrap();
    assert_eq!(form_param(request, "code_verifier").len(), 64);
    let assertion = Jwt::parse(&form_param(request, "client_assertion")).unwrap();
    let public = pki::parse_signing_key(&client_key.public_key_pem()).unwrap();
    assert!(pki::is_signed_by(&assertion, &public));
    let claims = ["iss", "sub", "aud"].map(|name| assertion.claims[name].as_str().unwrap());
    assert_eq!(claims, ["c", "c", provider.url.as_str()]);
    acl.cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_name_is_explicit_or_from_auth_method_format() {
    let acl = AclCluster::start().await;
    let token = acl.put("/v1/acl/token", json!({"Name": "deploy"})).await;
    let path = format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap());
    assert_eq!(acl.get(&path).await.json()["Name"], "deploy");
    assert_eq!(acl.put(&path, json!({"Name": "release"})).await["Name"], "release");
    assert_eq!(acl.put(&path, json!({})).await.get("Name"), None);

    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let config =
        json!({"JWTValidationPubKeys": [key.public_key_pem()], "ClaimMappings": {"sub": "user"}});
    create_auth_method(&acl, "jwt", config.clone(), "web").await;
    let format = "${auth_method_name}-${value.user}";
    let method = json!({"Name": "m", "Type": "jwt", "TokenNameFormat": format, "Config": config});
    assert_eq!(acl.put("/v1/acl/auth-method/m", method).await["TokenNameFormat"], format);
    let bearer = sign_jwt(&key, &json!({"iat": unix_now(), "sub": "Ann"}));
    let token = acl.call("POST", "/v1/acl/login", login_body("m", &bearer)).await;
    assert_eq!(token.json()["Name"], "m-Ann");
    acl.cluster.agent.shutdown().await;
}
