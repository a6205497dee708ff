//! Tests `consul login -aws-auto-bearer-token` against a mock STS, and checks that an auth method
//! can parse the signed requests.

use std::collections::BTreeSet;

use auth::{Method, SignedRequest};
use serde_json::json;

use crate::run::{CliRunner, ScratchDir, failure};
use crate::server::{MockResponse, MockServer};

const IDENTITY: &str = "<GetCallerIdentityResponse><GetCallerIdentityResult>\
    <Arn>arn:aws:sts::123456789012:assumed-role/web+shop/s1</Arn><UserId>AROA1:s1</UserId>\
    <Account>123456789012</Account></GetCallerIdentityResult></GetCallerIdentityResponse>";

/// Returns the names in `SignedHeaders` that are missing from the request's headers.
fn missing_headers(request: &SignedRequest) -> Vec<String> {
    let headers = || request.headers.iter().map(|(name, _)| name.to_lowercase());
    let present: BTreeSet<String> = headers().collect();
    assert_eq!(present.len(), headers().count(), "duplicate header");
    let (_, signature) = request.headers.iter().find(|(name, _)| name == "Authorization").unwrap();
    let signed = signature.split("SignedHeaders=").nth(1).unwrap().split(',').next().unwrap();
    signed.split(';').map(str::to_owned).filter(|name| !present.contains(name)).collect()
}

fn login(run: &CliRunner, sts: &str, extra_args: &[&str]) -> crate::run::Outcome {
    let line = "login -method m -token-sink-file sink -aws-auto-bearer-token -aws-include-entity \
                -aws-access-key-id AKIDEXAMPLE -aws-secret-access-key hunter2 \
                -aws-server-id-header-value here -aws-sts-endpoint";
    let line: Vec<&str> =
        line.split_whitespace().chain([sts]).chain(extra_args.iter().copied()).collect();
    run.consul(&line)
}

#[test]
fn signed_get_role_request_is_readable_by_auth_method() {
    let scratch = ScratchDir::new("login-aws");
    let server = MockServer::start(vec![
        MockResponse::new("POST", "/sts/", 200, IDENTITY),
        MockResponse::post("/v1/acl/login", json!({"SecretID": "s"})),
    ]);
    let sts = format!("http://{}/sts", server.address);
    let run = CliRunner::against(&server).directory(scratch.path());
    let outcome = login(&run, &sts, &["-aws-region", "eu-west-1"]);
    assert_eq!((outcome.exit, &*outcome.stderr), (0, ""));
    let requests = server.requests();
    assert_eq!(requests[0].line, "POST /sts/");
    assert_eq!(requests[0].body, b"Action=GetCallerIdentity&Version=2011-06-15");
    assert!(requests[0].headers["authorization"].contains("/eu-west-1/sts/aws4_request"));
    assert!(!requests[0].headers.contains_key("x-consul-token"));

    let method = json!({
        "Name": "m", "Type": "aws-iam", "Config": {
            "BoundIAMPrincipalARNs": ["arn:aws:iam::123456789012:role/*"], "STSEndpoint": sts,
            "EnableIAMEntityDetails": true, "ServerIDHeaderValue": "here",
        },
    });
    let Ok(Method::AwsIam(settings)) = Method::parse(&serde_json::from_value(method).unwrap())
    else {
        panic!("expected an aws-iam method")
    };
    let bearer = requests[1].json()["BearerToken"].as_str().unwrap().to_owned();
    assert!(!bearer.contains("hunter2"));
    let (identity, entity) = settings.decode_requests(&bearer).unwrap();
    let entity = entity.unwrap();
    assert_eq!((missing_headers(&identity), missing_headers(&entity)), (vec![], vec![]));
    assert_eq!(entity.url, "https://iam.amazonaws.com/");
    assert_eq!(entity.body, "Action=GetRole&RoleName=web%2Bshop&Version=2010-05-08");
    let signature = &entity.headers.iter().find(|(name, _)| name == "Authorization").unwrap().1;
    assert!(signature.contains("/us-east-1/iam/aws4_request"), "{signature}");
}

#[test]
fn login_fails_on_sts_error_or_missing_region() {
    let scratch = ScratchDir::new("login-aws-refused");
    let server =
        MockServer::start(vec![MockResponse::new("POST", "/sts/", 403, "<Error>no</Error>")]);
    let run = CliRunner::against(&server).directory(scratch.path());
    let sts = format!("http://{}/sts", server.address);
    let text = "Error with aws-iam auth method: failed to get the caller's identity: \
                Unexpected response code: 403 (<Error>no</Error>)\n";
    assert_eq!(login(&run, &sts, &["-aws-region", "eu-west-1"]), failure(1, text));
    let text = "Error with aws-iam auth method: AWS region not found; set it with -aws-region\n";
    assert_eq!(login(&run, &sts, &[]), failure(1, text));
    assert_eq!(server.requests().len(), 1);
}
