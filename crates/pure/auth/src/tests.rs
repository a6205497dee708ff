//! Tests of complete login decisions for all auth method types, from the JSON configuration to the
//! names bound to the token.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use proptest::prelude::*;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use syntax::duration::GoDuration;

use super::*;
use model::{
    Secret, Tenancy,
    acl::{AuthMethod, BindingRule, MethodConfig, REDACTED, Token},
};

const NOW: i64 = 10_000;

fn method(kind: &str, config: &Value) -> AuthMethod {
    AuthMethod {
        name: "m".into(),
        kind: kind.into(),
        config: MethodConfig(config.as_object().unwrap().clone()),
        max_token_ttl: GoDuration::from_secs(60),
        ..AuthMethod::new(&Tenancy::default())
    }
}

fn merge_json(mut base: Value, overrides: &Value) -> Value {
    base.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
    base
}

fn claim_mappings() -> Value {
    json!({"ClaimMappings": {"svc": "svc"}, "ListClaimMappings": {"g": "g"}})
}

fn jwt_settings(config: &Value) -> JwtSettings {
    match Method::parse_strict(&method("jwt", &merge_json(claim_mappings(), config))) {
        Ok(Method::Jwt(settings)) => settings,
        other => panic!("{other:?}"),
    }
}

fn oidc_method(overrides: &Value) -> AuthMethod {
    let config = json!({
        "OIDCDiscoveryURL": "https://idp",
        "OIDCClientID": "consul",
        "OIDCClientSecret": "hunter2",
        "AllowedRedirectURIs": ["https://ui"],
    });
    method("oidc", &merge_json(merge_json(config, &claim_mappings()), overrides))
}

fn oidc_settings(overrides: &Value) -> OidcSettings {
    match Method::parse_strict(&oidc_method(overrides)) {
        Ok(Method::Oidc(settings)) => settings,
        other => panic!("{other:?}"),
    }
}

fn encode_jwt(header: &str, claims: &str) -> String {
    format!("{}.{}.c2ln", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims))
}

fn identify(config: &Value, claims: &Value) -> Result<Attributes, String> {
    let jwt = Jwt::parse(&encode_jwt(r#"{"alg":"RS256"}"#, &claims.to_string())).unwrap();
    jwt_settings(config).identify(&jwt, NOW).map_err(|error| error.to_string())
}

fn static_keys_config() -> Value {
    json!({"JWTValidationPubKeys": ["k"]})
}

fn attributes_for_claims(claims: &Value) -> Attributes {
    identify(&static_keys_config(), &merge_json(json!({"iat": NOW}), claims)).unwrap()
}

#[test]
fn missing_or_null_claim_is_absent_for_jwt_and_oidc() {
    let oidc = |claims, userinfo| oidc_settings(&json!({})).identify(claims, userinfo).unwrap();
    let null = json!({"svc": null, "g": null});
    for absent in [
        attributes_for_claims(&json!({})),
        attributes_for_claims(&null),
        oidc(json!({}), Value::Null),
        oidc(json!({"svc": "web", "g": ["a"]}), null),
    ] {
        for (selector, expected) in [
            (r#""svc" in value"#, false),
            (r#""g" in list"#, false),
            (r#"value.svc == """#, false),
            ("value is not empty", false),
            (r#""svc" not in value"#, true),
            (r#""g" not in list"#, true),
            (r#"value.svc != "x""#, true),
            (r#""a" not in list.g"#, true),
            ("list.g is empty", true),
        ] {
            assert_eq!(absent.matches_selector(selector), expected, "{selector}");
        }
        assert_eq!(absent.values["value.svc"], "");
    }
    let empty = attributes_for_claims(&json!({"svc": "", "g": []}));
    assert!(empty.matches_selector(r#""svc" in value and "g" in list and value.svc == """#));
}

#[test]
fn missing_claim_does_not_match_pattern() {
    let absent = attributes_for_claims(&json!({}));
    for (selector, expected) in [
        ("value.svc matches `^web$`", false),
        ("not (not (value.svc matches `^web$`))", false),
        ("value.unmapped matches `^web$`", false),
        ("value.svc matches `^(web)?$`", true),
        ("value.svc not matches `^web$`", true),
        // This selector evaluates to false in Consul, so it must not grant access in Proconsul
        // either.
        ("not (value.svc matches `^web$`)", false),
    ] {
        assert_eq!(absent.matches_selector(selector), expected, "{selector}");
    }
    assert!(
        attributes_for_claims(&json!({"svc": "web"})).matches_selector("value.svc matches `^web$`")
    );
}

#[test]
fn selector_excluding_empty_string_requires_the_claim() {
    let callers = [json!({}), json!({"svc": ""}), json!({"svc": "web"})]
        .map(|claims| attributes_for_claims(&claims));
    for selector in [
        r#"value.svc != """#,
        r#"not (value.svc == "")"#,
        r#"not (value.svc == "" or value.svc == "guest")"#,
        "value.svc not matches `^$`",
    ] {
        let matches = callers.each_ref().map(|caller| caller.matches_selector(selector));
        assert_eq!(matches, [false, false, true], "{selector}");
    }
}

#[test]
fn bind_name_rejects_slash_and_lookalike_characters() {
    let bound = |kind: &str, claim: &str| {
        let rule = BindingRule {
            bind_type: kind.into(),
            bind_name: "${value.svc}".into(),
            ..BindingRule::new(&Tenancy::default())
        };
        apply_binding_rules([&rule], &attributes_for_claims(&json!({"svc": claim})), &"dc1".into())
            .is_ok()
    };
    assert!(bound("policy", "admin") && !bound("policy", "team/admin"));
    assert!(bound("service", "Kafka") && !bound("service", "\u{212a}afka"));
}

#[test]
fn malformed_tokens_are_rejected() {
    for (claims, reason) in [
        (json!({"aud": 5}), "\"aud\" must be a string or a list"),
        (json!({"aud": null}), "\"aud\" must be a string or a list"),
        (json!({"sub": 5}), "\"sub\" must be a string"),
        (json!({"EXP": 1}), "\"EXP\" must be written in lower case"),
        (json!({"exp": 1e300}), "is not a timestamp"),
        (json!({"svc": 9_007_199_254_740_993_u64}), "send it as a string"),
    ] {
        let error =
            identify(&static_keys_config(), &merge_json(json!({"iat": NOW}), &claims)).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    let duplicate_keys = encode_jwt(r#"{"alg":"RS256"}"#, r#"{"a":{"b":1,"b":2}}"#);
    assert!(Jwt::parse(&duplicate_keys).unwrap_err().contains("unique keys"));
    let critical = encode_jwt(r#"{"alg":"RS256","crit":["x"]}"#, "{}");
    assert!(Jwt::parse(&critical).unwrap_err().contains("crit"));
    let index = merge_json(static_keys_config(), &json!({"ClaimMappings": {"/g/00": "first"}}));
    assert!(identify(&index, &json!({"iat": NOW, "g": ["a"]})).unwrap_err().contains("list index"));
}

#[test]
fn subsecond_leeway_does_not_select_the_default() {
    let claims = json!({"iat": NOW - 100, "exp": NOW - 30});
    for (leeway, is_valid) in [(0, true), (-1, false), (1, false)] {
        let config = merge_json(static_keys_config(), &json!({"ClockSkewLeeway": leeway}));
        assert_eq!(identify(&config, &claims).is_ok(), is_valid, "{leeway}");
    }
}

#[test]
fn discovery_applies_id_token_rules() {
    let is_valid = |url: &str, issuer: &str, times: &Value| {
        identify(&json!({"OIDCDiscoveryURL": url}), &merge_json(json!({"iss": issuer}), times))
            .is_ok()
    };
    for (times, expected) in [
        (json!({"exp": NOW + 3_600}), true),
        (json!({"exp": NOW + 60, "aud": null}), true),
        (json!({"iat": NOW + 120, "nbf": NOW + 120, "exp": NOW + 600}), true),
        (json!({"nbf": NOW + 301, "exp": NOW + 600}), false),
        (json!({"iat": NOW}), false),
        (json!({"iat": NOW - 100, "exp": NOW - 30}), false),
    ] {
        assert_eq!(is_valid("https://idp", "https://idp", &times), expected, "{times}");
    }
    let times = json!({"exp": NOW + 60});
    assert!(is_valid("https://accounts.google.com", "accounts.google.com", &times));
    assert!(!is_valid("https://idp", "idp", &times));
}

#[test]
fn configured_algorithms_override_announced_ones() {
    let discovery = json!({"id_token_signing_alg_values_supported": ["ES256", "HS256", "none"]});
    let announced = KeySet::default().with_discovery_algorithms(&discovery).algorithms;
    assert_eq!(announced, ["ES256"]);
    let unrestricted = jwt_settings(&json!({"OIDCDiscoveryURL": "u"}));
    assert!(unrestricted.allows_algorithm("ES256", &announced));
    assert!(!unrestricted.allows_algorithm("RS256", &announced));
    assert!(
        unrestricted.allows_algorithm("RS256", &[]) && !unrestricted.allows_algorithm("ES256", &[])
    );
    let fixed = jwt_settings(&json!({"OIDCDiscoveryURL": "u", "JWTSupportedAlgs": ["PS256"]}));
    assert!(fixed.allows_algorithm("PS256", &announced));
    assert!(!fixed.allows_algorithm("ES256", &announced));
}

fn query_parameter<'f>(form: &'f str, name: &str) -> Option<&'f str> {
    form.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

#[test]
fn pkce_is_enabled_by_default() {
    let login = OidcLogin { redirect: "r".into(), meta: [].into(), started_at: NOW, salt: (1, 2) };
    let requests = |overrides: Value, state: &str| {
        let settings = oidc_settings(&overrides);
        let (form, _) = settings.token_request(&login, state, "c", &ClientAuth::Basic);
        (settings.login_url("https://idp/auth", &login, state), form)
    };
    let (url, form) = requests(json!({"OIDCClientUsePKCE": null}), "s");
    let verifier = query_parameter(&form, "code_verifier").unwrap();
    assert!((43..=128).contains(&verifier.len()) && !url.contains(verifier));
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(verifier));
    assert_eq!(query_parameter(&url, "code_challenge"), Some(&*challenge));
    assert_eq!(query_parameter(&url, "code_challenge_method"), Some("S256"));
    assert!(!requests(json!({}), "other").1.contains(verifier));
    let (url, form) = requests(json!({"OIDCClientUsePKCE": false}), "s");
    assert!(!url.contains("code_challenge") && !form.contains("code_verifier"));
}

#[test]
fn client_assertion_private_key_is_redacted() {
    let assertion = json!({"OIDCClientAssertion": {"PrivateKey": {"pem_key": "hunter3"}}});
    let both = Method::parse(&oidc_method(&assertion)).unwrap_err().to_string();
    assert!(both.contains("only one of"), "{both}");
    let config = merge_json(assertion, &json!({"OIDCClientSecret": ""}));
    assert!(!format!("{:?}", oidc_settings(&config)).contains("hunter3"));
    let redacted = oidc_method(&config).redacted();
    assert_eq!(redacted.config.0["OIDCClientAssertion"]["PrivateKey"]["pem_key"], REDACTED);
    assert!(redacted.validate().unwrap_err().to_string().contains("provide the actual secret"));
    let snake = method("oidc", &json!({"oidc_client_secret": "hunter2"})).redacted();
    assert_eq!(snake.config.0["oidc_client_secret"], REDACTED);
    let curve = json!({"OIDCClientAssertion": {"KeyAlgorithm": "ES256"}});
    assert!(Method::parse(&oidc_method(&curve)).unwrap_err().to_string().contains("not supported"));
}

#[test]
fn token_endpoint_error_omits_client_secret() {
    let body = br#"{"error":"invalid_client","error_description":"hunter2\nhas expired"}"#;
    let error = oidc_settings(&json!({})).format_error(body, &ClientAuth::Form);
    assert_eq!(error.as_deref(), Some("invalid_client: <hidden>\\nhas expired"));
}

#[test]
fn settings_of_the_other_type_are_accepted_only_when_unset() {
    let unset = json!({"OIDCClientID": "", "OIDCClientAssertion": null, "OIDCScopes": null});
    jwt_settings(&merge_json(static_keys_config(), &unset));
    oidc_settings(&json!({"JWKSURL": "", "JWTValidationPubKeys": null, "ClockSkewLeeway": 0}));
    let error = Method::parse(&oidc_method(&json!({"BoundIssuer": "x"}))).unwrap_err().to_string();
    assert_eq!(error, "Invalid Auth Method: 'BoundIssuer' must not be set for type \"oidc\"");
}

#[test]
fn token_names_follow_the_format_and_have_a_maximum_length() {
    let named = |format: &str| AuthMethod {
        token_name_format: format.into(),
        ..method("jwt", &merge_json(claim_mappings(), &static_keys_config()))
    };
    let name = |format, claim: &str| {
        token_name(&named(format), &attributes_for_claims(&json!({"svc": claim}))).unwrap()
    };
    assert_eq!(&*name("${auth_method_type}-${auth_method_name}-${value.svc}", "Web"), "jwt-m-Web");
    assert_eq!((&*name("", "Web"), name("${value.svc}", &"x".repeat(999)).len()), ("", 256));
    let error = Method::parse_strict(&named("${value.nope}")).unwrap_err().to_string();
    assert!(error.contains("invalid TokenNameFormat: unknown variable"), "{error}");
    let token = Token::new(&Tenancy::default(), "a".into(), Secret::default());
    let with = |name: &str| Token { name: name.into(), ..token.clone() };
    assert_ne!(with("a").with_hash().hash, with("").with_hash().hash);
    assert!(with(&"x".repeat(257)).normalized().is_err());
}

const SHOP_ROLE_ARN: &str = "arn:aws:iam::1:role/shop";
const CALLER_IDENTITY_XML: &str =
    "<Arn>arn:aws:sts::1:assumed-role/shop/s</Arn><UserId>AROA:s</UserId><Account>1</Account>";

fn aws_method(arns: &[&str]) -> AuthMethod {
    let config = json!({
        "BoundIAMPrincipalARNs": arns,
        "EnableIAMEntityDetails": true,
        "IAMEntityTags": ["team"],
    });
    method("aws-iam", &config)
}

fn aws_settings(arns: &[&str]) -> AwsIamSettings {
    match Method::parse(&aws_method(arns)) {
        Ok(Method::AwsIam(settings)) => settings,
        other => panic!("{other:?}"),
    }
}

fn aws_response(action: &str, content: &str) -> String {
    format!(
        "<{action}Response xmlns=\"https://amazonaws.com/doc/\">\n<{action}Result>{content}\
         </{action}Result></{action}Response>"
    )
}

fn get_role_response(path: &str) -> String {
    let content = format!(
        "<Role><Path>{path}</Path><Arn>arn:aws:iam::1:role{path}shop</Arn><RoleId>AROA</RoleId>\
         <Tags><member><Key>team</Key><Value>r&amp;d</Value></member></Tags></Role>"
    );
    aws_response("GetRole", &content)
}

#[test]
fn rejects_forged_aws_responses() {
    let settings = aws_settings(&[SHOP_ROLE_ARN]);
    let identity = aws_response("GetCallerIdentity", CALLER_IDENTITY_XML);
    let admitted = settings.identify(&identity, Some(&get_role_response("/"))).unwrap();
    assert_eq!(admitted.values["entity_tags.team"], "r&d");
    let escaped = CALLER_IDENTITY_XML.replace('<', "&lt;");
    for forged in [
        json!({"Arn": format!("arn:aws:iam::2:user/{CALLER_IDENTITY_XML}/bob")}).to_string(),
        CALLER_IDENTITY_XML.to_owned(),
        aws_response("GetUser", CALLER_IDENTITY_XML),
        aws_response("GetCallerIdentity", &format!("<Other>{CALLER_IDENTITY_XML}</Other>")),
        aws_response("GetCallerIdentity", &format!("<!--{CALLER_IDENTITY_XML}-->")),
        aws_response("GetCallerIdentity", &escaped),
        aws_response("GetCallerIdentity", &CALLER_IDENTITY_XML.repeat(2)),
        format!("<!DOCTYPE a [<!ENTITY b \"c\">]>{identity}"),
        "<a>".repeat(256),
        "<a>".repeat(100_000),
    ] {
        assert!(settings.identify(&forged, None).is_err(), "{forged:.200}");
    }
    for forged in [
        get_role_response("/").replace("GetRole", "GetUser"),
        json!({"a": get_role_response("/")}).to_string(),
    ] {
        assert!(settings.identify(&identity, Some(&forged)).is_err(), "{forged}");
    }
}

#[test]
fn bound_arn_allows_only_trailing_wildcard() {
    let identity = aws_response("GetCallerIdentity", CALLER_IDENTITY_XML);
    let admits = |arns: &[&str], path| {
        aws_settings(arns).identify(&identity, Some(&get_role_response(path))).is_ok()
    };
    assert!(Method::parse_strict(&aws_method(&["arn:aws:iam::1:*"])).is_ok());
    assert!(admits(&["arn:aws:iam::1:*"], "/eu/") && !admits(&["arn:aws:iam::11:*"], "/eu/"));
    for inner in ["arn:aws:iam::1:role/*/shop", "arn:aws:iam::1:role/*/*"] {
        let error = Method::parse_strict(&aws_method(&[inner])).unwrap_err().to_string();
        assert!(error.contains("Only one wildcard is allowed at the end"), "{error}");
        // In a stored method, the invalid ARN never matches, but the other ARNs still do.
        assert!(!admits(&[inner], "/*/") && admits(&[inner, SHOP_ROLE_ARN], "/"));
        assert_eq!(aws_settings(&[SHOP_ROLE_ARN, inner]).find_unmatchable_principal(), Some(inner));
    }
    assert!(Method::parse(&aws_method(&["arn:aws:iam::*"])).is_err());
}

proptest! {
    #[test]
    fn no_aws_response_causes_a_panic(offset in 0..200_usize, noise in "[<>/&;!\\[\\]\"a-c#é -]{0,12}") {
        let mut text = aws_response("GetCallerIdentity", CALLER_IDENTITY_XML);
        text.insert_str(offset, &noise);
        let _ = (parse_aws_entity(&text), aws_error_code(&text), AwsSessionCredentials::from_web_identity(&text));
    }

    #[test]
    fn no_claims_text_causes_a_panic(claims in "[\\[\\]{}\":,a1 ]{0,24}") {
        let _ = Jwt::parse(&encode_jwt(r#"{"alg":"RS256"}"#, &claims));
    }
}
