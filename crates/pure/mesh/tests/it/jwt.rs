//! JWT providers in plans, and the verdicts that need no proxy.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use mesh::{
    DefaultPolicy, InboundPolicy,
    jwt::{KeySet, Keys, Provider, Roots, Verified},
    plan::{FilterChain, Forwarding},
    released::ReleasedPlanQuery,
    request::{RequestSpec, opaque_cluster},
};
use model::intention::{Caller, Service};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, plan_query},
    sidecar::*,
};

const ALLOW: DefaultPolicy = DefaultPolicy::Explicit(true);

fn entry(fields: &Value) -> Value {
    let mut entry = json!({
        "Kind": "jwt-provider", "Name": "sso", "Issuer": "sso",
        "JSONWebKeySet": {"Local": {"Filename": "keys.json"}},
    });
    entry.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    entry
}

fn provider(fields: &Value) -> Result<Provider, String> {
    let model::ConfigEntry::JwtIssuer(entry) = model::ConfigEntry::decode(&entry(fields)).unwrap()
    else {
        panic!()
    };
    Provider::new(&entry)
}

fn remote(settings: &Value) -> Value {
    json!({"JSONWebKeySet": {"Remote": settings}})
}

/// Returns a cluster in which `db` needs a token for `/admin` at `web`, and `shop` for everything.
fn protected(provider_fields: &Value) -> Cluster {
    let mut cluster = with_proxy(json!({}));
    let claims = json!([{"Path": ["role"], "Value": "admin"}]);
    let jwt = json!({"Providers": [{"Name": "sso", "VerifyClaims": claims}]});
    let permissions = json!([
        {"Action": "allow", "HTTP": {"PathPrefix": "/admin"}, "JWT": jwt},
        {"Action": "deny", "HTTP": {"PathPrefix": "/never"}, "JWT": jwt},
        {"Action": "allow", "HTTP": {"PathPrefix": "/"}},
    ]);
    let own =
        json!([{"Name": "db", "Permissions": permissions}, {"Name": "cron", "Action": "allow"}]);
    let all = json!([{"Name": "shop", "Action": "allow"}, {"Name": "spy", "Action": "deny"}]);
    for entry in [
        json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http"}),
        entry(provider_fields),
        json!({"Kind": "service-intentions", "Name": "web", "Sources": own}),
        json!({"Kind": "service-intentions", "Name": "*", "JWT": jwt, "Sources": all}),
    ] {
        cluster.write_config_entry(&entry);
    }
    cluster
}

fn policy(cluster: &Cluster) -> InboundPolicy {
    InboundPolicy::read(&cluster.reader(), &Service::in_default_tenancy("web"))
}

fn caller(name: &str) -> Caller {
    Caller { peer: "".into(), service: Service::in_default_tenancy(name) }
}

#[test]
fn only_verified_claims_meet_a_requirement() {
    let policy = policy(&protected(&json!({})));
    // The verdicts are for a request without a token, with another role, and with the right one.
    for (source, path, expected) in [
        ("db", "/admin", [false, false, true]),
        ("db", "/never", [false; 3]),
        ("db", "/other", [true; 3]),
        ("shop", "/", [false, false, true]),
        ("spy", "/", [false; 3]),
        ("cron", "/", [true; 3]),
    ] {
        let verdicts = [None, Some("reader"), Some("admin")].map(|role| {
            let mut head =
                RequestSpec { path: path.into(), ..Default::default() }.to_head().unwrap();
            if let Some(role) = role {
                head.extensions
                    .insert(Verified([("sso".into(), Ok(json!({"role": role})))].into()));
            }
            policy.decide_request(&caller(source), head, ALLOW).allowed
        });
        assert_eq!(verdicts, expected, "{source} {path}");
        assert_eq!(policy.decide(&caller(source), ALLOW).allowed, source == "cron");
    }
    let reason = policy.decide(&caller("shop"), ALLOW).reason;
    assert!(reason.contains("requires a JWT from \"sso\""), "{reason}");
}

#[test]
fn earlier_releases_admit_no_caller() {
    let cluster = protected(&json!({}));
    let plan = plan(&cluster);
    let public = chain(&plan, "public_listener");
    assert!(matches!(public.forwarding, Forwarding::Http(_)) && opaque_cluster(public).is_none());
    let encoded = json!(public);
    assert!(encoded["Forwarding"]["Closed"].is_object(), "{encoded}");
    assert_eq!(serde_json::from_value::<FilterChain>(encoded).unwrap(), *public);

    let released = ReleasedPlanQuery(plan_query(WEB)).read(&cluster.reader()).unwrap();
    assert_eq!(json!(released).get("Inbound"), Some(&Value::Null));

    let from_old_server = InboundPolicy { has_jwt_rules: false, ..policy(&cluster) };
    assert!(
        from_old_server.requires_jwt && !from_old_server.decide(&caller("cron"), ALLOW).allowed
    );
}

#[test]
fn unusable_provider_closes_the_listener() {
    let tls =
        |it: Value| remote(&json!({"URI": "https://a", "JWKSCluster": {"TLSCertificates": it}}));
    for (fields, expected) in [
        (json!({"Issuer": ""}), "no Issuer"),
        (json!({"JSONWebKeySet": {"Local": {"JWKS": "e30="}}}), "has no EC"),
        (json!({"Forwarding": {"HeaderName": "Host"}}), "cannot be the header"),
        (json!({"Locations": [{"Header": {"Name": "a b"}}]}), "cannot be the header"),
        (remote(&json!({"URI": "/keys"})), "URI is invalid"),
        (remote(&json!({"URI": "https://a:1@a/"})), "URI is invalid"),
        (remote(&json!({"URI": "https://a:70000/"})), "URI is invalid"),
        (tls(json!({"CaCertificateProviderInstance": {"InstanceName": "a"}})), "use TrustedCA"),
        (tls(json!({"TrustedCA": {"InlineString": "a"}})), "PEM"),
    ] {
        let cluster = protected(&fields);
        let plan = plan(&cluster);
        let Forwarding::Closed { reason } = &chain(&plan, "public_listener").forwarding else {
            panic!("{fields}")
        };
        assert!(reason.contains(expected), "{reason}");
        let decision = policy(&cluster).decide(&caller("cron"), ALLOW);
        assert!(!decision.allowed && decision.reason.ends_with(reason), "{decision:?}");
    }
}

#[test]
fn remote_keys_have_the_given_durations_and_a_verified_server() {
    let settings =
        json!({"URI": "https://[::1]/k", "CacheDuration": "2s", "RequestTimeoutMs": 500});
    let Keys::Remote(keys) = provider(&remote(&settings)).unwrap().keys else { panic!() };
    assert_eq!([keys.cache_duration, keys.timeout], [2_000, 500].map(Duration::from_millis));
    assert_eq!((&*keys.host, keys.port, &keys.roots), ("::1", 443, &Some(Roots::System)));
}

fn is_valid(header: &str, path: &str, now: u64) -> bool {
    let provider = provider(&json!({"ClockSkewSeconds": 30})).unwrap();
    let headers = vec![("authorization".to_owned(), format!("Bearer {header}"))];
    let head = RequestSpec { path: path.into(), headers, ..Default::default() }.to_head();
    head.is_ok_and(|head| provider.tokens(&head).iter().any(|it| provider.check(it, now).is_ok()))
}

proptest! {
    #[test]
    fn token_is_valid_from_nbf_to_exp_with_the_skew(nbf in 0..99_u64, exp in 1..99_u64, now in 0..140_u64) {
        let [header, claims] = [json!({"alg": "RS256"}), json!({"iss": "sso", "nbf": nbf, "exp": exp})]
            .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let expected = nbf <= now + 30 && now <= exp + 30;
        prop_assert_eq!(is_valid(&format!("{header}.{claims}.c2ln"), "/", now), expected);
    }

    #[test]
    fn arbitrary_text_is_no_token_or_key_set(text in "[a1.=%&:@é \\[\\]\"{}-]{0,24}", now: u64) {
        let path = format!("/?access_token={text}");
        prop_assert!(!is_valid(&text, "/", now) && !is_valid("", &path, now));
        let keys = json!({"keys": [text, {"kty": "RSA", "n": text, "e": text}]}).to_string();
        prop_assert!(KeySet::parse(text.as_bytes()).is_err() && KeySet::parse(keys.as_bytes()).is_err());
        drop(provider(&remote(&json!({"URI": format!("http://{text}")}))));
    }
}
