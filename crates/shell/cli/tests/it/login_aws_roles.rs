//! Credential sources of `consul login -aws-auto-bearer-token`. Every endpoint is a mock on
//! loopback; `CliRunner` disables the metadata service unless a test points it at a mock.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::run::{CliRunner, ScratchDir};
use crate::server::{MockResponse, MockServer};

const ROLES_PATH: &str = "/latest/meta-data/iam/security-credentials/";

/// One mock server that acts as the agent and as all AWS endpoints.
struct Fixture {
    server: MockServer,
    scratch: ScratchDir,
}

impl Fixture {
    fn start(name: &str, mut responses: Vec<MockResponse>) -> Self {
        responses.push(MockResponse::post("/v1/acl/login", json!({"SecretID": "s"})));
        Self { server: MockServer::start(responses), scratch: ScratchDir::new(name) }
    }

    /// Logs in with the given variables, replacing `MOCK` with the server's URL. Returns the signed
    /// headers, or stderr on failure.
    fn log_in(&self, variables: &[(&str, &str)]) -> Result<String, String> {
        let url = format!("http://{}", self.server.address);
        let mut run = CliRunner::against(&self.server)
            .directory(self.scratch.path())
            .variable("AWS_REGION", "eu-west-1")
            .variable("AWS_ENDPOINT_URL_STS", &format!("{url}/sts"))
            .variable("AWS_METADATA_SERVICE_TIMEOUT", "60");
        for (name, value) in variables {
            run = run.variable(name, &value.replace("MOCK", &url));
        }
        let outcome =
            run.consul(&["login", "-method=m", "-token-sink-file=sink", "-aws-auto-bearer-token"]);
        if outcome.exit != 0 {
            return Err(outcome.stderr);
        }
        let login = self.server.requests().pop().unwrap().json();
        let bearer: Value = serde_json::from_str(login["BearerToken"].as_str().unwrap()).unwrap();
        let headers = STANDARD.decode(bearer["iam_request_headers"].as_str().unwrap()).unwrap();
        Ok(String::from_utf8(headers).unwrap())
    }
}

fn credentials_response(path: &str) -> MockResponse {
    MockResponse::get(
        path,
        json!({"AccessKeyId": "AKID", "SecretAccessKey": "k", "Token": "session"}),
    )
}

fn assert_signed_with_role_credentials(headers: &str) {
    assert!(headers.contains("Credential=AKID/"), "{headers}");
    assert!(headers.contains(r#""X-Amz-Security-Token":["session"]"#), "{headers}");
}

#[test]
fn uses_container_credentials_endpoint() {
    let fixture = Fixture::start("aws-container", vec![credentials_response("/v1/credentials")]);
    fixture.scratch.write("pod-token", "pod\n");
    let headers = fixture.log_in(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "MOCK/v1/credentials?id=1"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "pod-token"),
    ]);
    assert_signed_with_role_credentials(&headers.unwrap());
    let request = &fixture.server.requests()[0];
    assert_eq!(request.line, "GET /v1/credentials?id=1");
    assert_eq!(request.headers["authorization"], "pod");
}

#[test]
fn uses_instance_metadata_v2_or_v1() {
    let responses = vec![
        MockResponse::new("PUT", "/latest/api/token", 200, "imds"),
        MockResponse::new("PUT", "/latest/api/token", 403, ""),
        MockResponse::new("GET", ROLES_PATH, 200, "web\n"),
        credentials_response(&format!("{ROLES_PATH}web")),
    ];
    let fixture = Fixture::start("aws-instance", responses);
    let endpoint = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "MOCK");
    assert_signed_with_role_credentials(&fixture.log_in(&[endpoint]).unwrap());
    assert_eq!(fixture.server.requests()[2].headers["x-aws-ec2-metadata-token"], "imds");
    assert_signed_with_role_credentials(&fixture.log_in(&[endpoint]).unwrap());
    let error = fixture.log_in(&[endpoint, ("AWS_EC2_METADATA_V1_DISABLED", "true")]).unwrap_err();
    assert!(error.contains("instance metadata: the endpoint responded with status 403"), "{error}");
    let before = fixture.server.requests().len();
    let error = fixture.log_in(&[endpoint, ("AWS_EC2_METADATA_DISABLED", "TRUE")]).unwrap_err();
    assert!(error.contains("no AWS credentials") && error.contains("disabled by"), "{error}");
    assert_eq!(fixture.server.requests().len(), before);
}

#[test]
fn exchanges_web_identity_at_sts() {
    let granted = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult>\
        <Credentials><AccessKeyId>AKID</AccessKeyId><SecretAccessKey>k</SecretAccessKey>\
        <SessionToken>session</SessionToken></Credentials></AssumeRoleWithWebIdentityResult>\
        </AssumeRoleWithWebIdentityResponse>";
    let denied = "<ErrorResponse><Error><Code>AccessDenied</Code><Message>a.b.c</Message></Error>\
        </ErrorResponse>";
    let responses = vec![
        MockResponse::new("POST", "/sts/", 200, granted),
        MockResponse::new("POST", "/sts/", 403, denied),
    ];
    let fixture = Fixture::start("aws-web-identity", responses);
    fixture.scratch.write("jwt", "a.b.c\n");
    let variables = [("AWS_WEB_IDENTITY_TOKEN_FILE", "jwt"), ("AWS_ROLE_ARN", "arn:role/web")];
    assert_signed_with_role_credentials(&fixture.log_in(&variables).unwrap());
    assert_eq!(
        String::from_utf8_lossy(&fixture.server.requests()[0].body),
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=arn%3Arole%2Fweb\
         &RoleSessionName=consul-login&WebIdentityToken=a.b.c"
    );
    let error = fixture.log_in(&variables).unwrap_err();
    assert!(error.contains("status 403 (AccessDenied)") && !error.contains("a.b.c"), "{error}");
}

#[test]
fn failed_source_does_not_fall_back_to_instance_role() {
    let fixture = Fixture::start("aws-no-fallback", Vec::new());
    fixture.scratch.write("config", "[profile sso]\nsso_session = corp\n");
    let base_variables =
        [("AWS_EC2_METADATA_SERVICE_ENDPOINT", "MOCK"), ("AWS_CONFIG_FILE", "config")];
    for (variable, reason) in [
        (("AWS_PROFILE", "typo"), "profile \"typo\" was not found"),
        (("AWS_PROFILE", "sso"), "sso_session in the AWS profile \"sso\" is not supported"),
        (("AWS_WEB_IDENTITY_TOKEN_FILE", "jwt"), "AWS_ROLE_ARN is not set"),
        (("AWS_CONTAINER_CREDENTIALS_FULL_URI", "MOCK/absent"), "container's credentials"),
    ] {
        let error = fixture.log_in(&[base_variables[0], base_variables[1], variable]).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(fixture.server.request_lines(), ["GET /absent"]);
}

#[test]
fn reads_keys_and_region_from_profile() {
    let fixture = Fixture::start("aws-profile", Vec::new());
    fixture.scratch.write("config", "[profile ci]\nregion = ap-south-1\n");
    fixture.scratch.write("keys", "[ci]\naws_access_key_id = OWN\naws_secret_access_key = k\n");
    let headers = fixture.log_in(&[
        ("AWS_REGION", ""),
        ("AWS_PROFILE", "ci"),
        ("AWS_CONFIG_FILE", "config"),
        ("AWS_SHARED_CREDENTIALS_FILE", "keys"),
    ]);
    let headers = headers.unwrap();
    assert!(headers.contains("Credential=OWN/") && headers.contains("/ap-south-1/"), "{headers}");
}
