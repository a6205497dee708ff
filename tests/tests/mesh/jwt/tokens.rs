//! Valid and invalid tokens, their locations, and what the application receives.

use std::time::UNIX_EPOCH;

use product_tests::mesh::{self, MeshCluster};
use serde_json::{Value, json};

use super::issuer::{Issuer, provider_entry};
use super::target::{Target, bearer, wait_for_verdict};
use crate::call::HttpCall;

/// A key set with a token for each algorithm, signed by Python's `cryptography`.
const ALGORITHMS_JSON: &str = include_str!("algorithms.json");

/// Consul ignores the clock skew and `crit`, and admits a signature under another algorithm's name.
pub(super) fn check(cluster: &MeshCluster, targets: &[Target], is_ours: bool) {
    let sso = Issuer::new("sso");
    let mut entry = sso.entry();
    entry["ClockSkewSeconds"] = json!(86_400);
    entry["Forwarding"] = json!({"HeaderName": "X-Claims"});
    cluster.write_config(&entry);
    let partner = Issuer::new("partner");
    let mut entry = partner.entry();
    entry["Audiences"] = json!(["api"]);
    entry["Forwarding"] = json!({"HeaderName": "x-partner", "PadForwardPayloadHeader": true});
    entry["Locations"] = json!([
        {"Cookie": {"Name": "session"}}, {"QueryParam": {"Name": "t"}},
        {"Header": {"Name": "X-Token", "Forward": true}},
    ]);
    cluster.write_config(&entry);
    let table: Value = serde_json::from_str(ALGORITHMS_JSON).unwrap();
    cluster.write_config(&provider_entry("all", &json!({"keys": table["keys"]}).to_string()));
    let jwt = json!({"Providers": [{"Name": "sso"}, {"Name": "partner"}, {"Name": "all"}]});
    targets.iter().for_each(|target| target.set_rules(cluster, &jwt, &[]));

    // Together, these two verdicts show that the rules are in effect.
    let valid = sso.sign(&json!({}));
    let mut cases = vec![(HttpCall::get("/"), false), (bearer("/", &valid), true)];
    for (list, is_valid) in [("valid", true), ("invalid", false)] {
        let tokens = table[list].as_object().unwrap().values();
        cases.extend(tokens.map(|token| (bearer("/", token.as_str().unwrap()), is_valid)));
    }
    cases.extend(claim_cases(&sso, &partner, is_ours));
    let other = partner.sign(&json!({"aud": "api"}));
    cases.extend(location_cases(&valid, &other));
    for (call, is_admitted) in &cases {
        wait_for_verdict(targets, call, *is_admitted);
    }
    targets.iter().for_each(|target| check_forwarding(target, &valid, &other));
}

fn claim_cases(sso: &Issuer, partner: &Issuer, is_ours: bool) -> Vec<(HttpCall, bool)> {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    let claims = |claims: Value| bearer("/", &sso.sign(&claims));
    let header = |header: Value| bearer("/", &sso.sign_with_header(&header, &json!({})));
    let audience = |claims: Value| HttpCall::get("/").header("x-token", &partner.sign(&claims));
    vec![
        (claims(json!({"exp": now - 200_000})), false),
        (claims(json!({"exp": now - 40_000})), is_ours),
        (claims(json!({"nbf": now + 40_000})), is_ours),
        (claims(json!({"nbf": now + 200_000})), false),
        (claims(json!({"exp": "4102444800"})), false),
        (claims(json!({"exp": -1})), false),
        (claims(json!({"exp": null})), false),
        (claims(json!({"exp": 4_102_444_800.5, "iat": now + 200_000, "aud": "any"})), true),
        (claims(json!({"iss": "partner"})), false),
        (claims(json!({"sub": 7})), false),
        (header(json!({"alg": "EdDSA"})), true),
        (header(json!({"alg": "EdDSA", "kid": "2"})), false),
        (header(json!({"alg": "EdDSA", "crit": ["x"], "x": 1})), !is_ours),
        (header(json!({"alg": "none"})), false),
        (header(json!({"alg": "RS256"})), !is_ours),
        (header(json!({"alg": "HS256"})), !is_ours),
        (bearer("/", &Issuer::new("sso").sign(&json!({}))), false),
        (audience(json!({"aud": ["other", "api"]})), true),
        (audience(json!({"aud": "https://api/"})), true),
        (audience(json!({"aud": "API"})), false),
        (audience(json!({"aud": ["api", 1]})), false),
        (audience(json!({})), false),
    ]
}

fn location_cases(sso: &str, partner: &str) -> Vec<(HttpCall, bool)> {
    let header = |name: &str, value: String| HttpCall::get("/").header(name, &value);
    vec![
        (bearer("/", "a.b.c"), false),
        (bearer("/", partner), false),
        (bearer("/", &format!("{sso},x")), false),
        (bearer("/", &format!("{sso}=")), false),
        (bearer("/", &format!("  {sso}")), true),
        (header("authorization", format!("bearer {sso}")), false),
        (bearer("/", "x").header("authorization", &format!("Bearer {sso}")), false),
        (bearer(&format!("/?access_token={sso}"), "x"), true),
        (bearer("/?access_token=x", sso), false),
        (HttpCall::get(&format!("/?t={}&t=x", partner.replace('.', "%2E"))), true),
        (HttpCall::get(&format!("/?t=x&t={partner}")), false),
        (header("cookie", format!("a=1; session=\"{partner}\"")), true),
        (header("cookie", format!("Session={partner}")), false),
        (header("cookie", "session=x".into()).header("x-token", partner), false),
    ]
}

fn check_forwarding(target: &Target, sso: &str, partner: &str) {
    let payload = |token: &str| token.split('.').nth(1).unwrap().to_owned();
    let receive = |call: HttpCall| {
        let call = call.header("x-claims", "forged").header("x-partner", "forged");
        mesh::wait("the request arrives", || {
            target.send(&target.callers[0], &call)?.ok_or_else(|| "it was refused".to_owned())
        })
    };
    let headers = receive(bearer("/", sso)).headers;
    assert_eq!(headers["x-claims"], payload(sso));
    assert_eq!([headers.get("authorization"), headers.get("x-partner")], [None, None]);

    let headers = receive(HttpCall::get("/").header("x-token", partner)).headers;
    assert_eq!((&*headers["x-token"], headers.get("x-claims")), (partner, None));
    assert_eq!(headers["x-partner"], format!("{}==", payload(partner)));
    assert_eq!(receive(HttpCall::get(&format!("/a?b=1&access_token={sso}"))).path, "/a?b=1");
}
