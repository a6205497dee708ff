//! Credential sources of `consul login -aws-auto-bearer-token`. Every endpoint is a mock on
//! loopback; `Run` disables the metadata service unless a test points it at a mock.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::run::{Run, Scratch};
use crate::server::{Answer, Server};

const ROLES: &str = "/latest/meta-data/iam/security-credentials/";

/// One mock server that acts as the agent and as all AWS endpoints.
struct World {
    server: Server,
    scratch: Scratch,
}

impl World {
    fn start(name: &str, mut responses: Vec<Answer>) -> Self {
        responses.push(Answer::post("/v1/acl/login", json!({"SecretID": "s"})));
        Self { server: Server::start(responses), scratch: Scratch::new(name) }
    }

    /// Logs in with the given variables, replacing `MOCK` with the server's URL. Returns the signed
    /// headers, or stderr on failure.
    fn log_in(&self, variables: &[(&str, &str)]) -> Result<String, String> {
        let url = format!("http://{}", self.server.address);
        let mut run = Run::against(&self.server)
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
        let login = self.server.asked().pop().unwrap().json();
        let bearer: Value = serde_json::from_str(login["BearerToken"].as_str().unwrap()).unwrap();
        let headers = STANDARD.decode(bearer["iam_request_headers"].as_str().unwrap()).unwrap();
        Ok(String::from_utf8(headers).unwrap())
    }
}

fn keys(path: &str) -> Answer {
    Answer::get(path, json!({"AccessKeyId": "AKID", "SecretAccessKey": "k", "Token": "session"}))
}

fn assert_signed_by_the_role(headers: &str) {
    assert!(headers.contains("Credential=AKID/"), "{headers}");
    assert!(headers.contains(r#""X-Amz-Security-Token":["session"]"#), "{headers}");
}

#[test]
fn uses_container_credentials_endpoint() {
    let world = World::start("aws-container", vec![keys("/v1/credentials")]);
    world.scratch.write("pod-token", "pod\n");
    let headers = world.log_in(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "MOCK/v1/credentials?id=1"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "pod-token"),
    ]);
    assert_signed_by_the_role(&headers.unwrap());
    let request = &world.server.asked()[0];
    assert_eq!(request.line, "GET /v1/credentials?id=1");
    assert_eq!(request.headers["authorization"], "pod");
}

#[test]
fn uses_instance_metadata_v2_or_v1() {
    let responses = vec![
        Answer::new("PUT", "/latest/api/token", 200, "imds"),
        Answer::new("PUT", "/latest/api/token", 403, ""),
        Answer::new("GET", ROLES, 200, "web\n"),
        keys(&format!("{ROLES}web")),
    ];
    let world = World::start("aws-instance", responses);
    let endpoint = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "MOCK");
    assert_signed_by_the_role(&world.log_in(&[endpoint]).unwrap());
    assert_eq!(world.server.asked()[2].headers["x-aws-ec2-metadata-token"], "imds");
    assert_signed_by_the_role(&world.log_in(&[endpoint]).unwrap());
    let error = world.log_in(&[endpoint, ("AWS_EC2_METADATA_V1_DISABLED", "true")]).unwrap_err();
    assert!(error.contains("instance metadata: the endpoint responded with status 403"), "{error}");
    let before = world.server.asked().len();
    let error = world.log_in(&[endpoint, ("AWS_EC2_METADATA_DISABLED", "TRUE")]).unwrap_err();
    assert!(error.contains("no AWS credentials") && error.contains("disabled by"), "{error}");
    assert_eq!(world.server.asked().len(), before);
}

#[test]
fn exchanges_web_identity_at_sts() {
    let granted = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult>\
        <Credentials><AccessKeyId>AKID</AccessKeyId><SecretAccessKey>k</SecretAccessKey>\
        <SessionToken>session</SessionToken></Credentials></AssumeRoleWithWebIdentityResult>\
        </AssumeRoleWithWebIdentityResponse>";
    let denied = "<ErrorResponse><Error><Code>AccessDenied</Code><Message>a.b.c</Message></Error>\
        </ErrorResponse>";
    let responses =
        vec![Answer::new("POST", "/sts/", 200, granted), Answer::new("POST", "/sts/", 403, denied)];
    let world = World::start("aws-web-identity", responses);
    world.scratch.write("jwt", "a.b.c\n");
    let variables = [("AWS_WEB_IDENTITY_TOKEN_FILE", "jwt"), ("AWS_ROLE_ARN", "arn:role/web")];
    assert_signed_by_the_role(&world.log_in(&variables).unwrap());
    assert_eq!(
        String::from_utf8_lossy(&world.server.asked()[0].body),
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=arn%3Arole%2Fweb\
         &RoleSessionName=consul-login&WebIdentityToken=a.b.c"
    );
    let error = world.log_in(&variables).unwrap_err();
    assert!(error.contains("status 403 (AccessDenied)") && !error.contains("a.b.c"), "{error}");
}

#[test]
fn failed_source_does_not_fall_back_to_instance_role() {
    let world = World::start("aws-no-fallback", Vec::new());
    world.scratch.write("config", "[profile sso]\nsso_session = corp\n");
    let always = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", "MOCK"), ("AWS_CONFIG_FILE", "config")];
    for (variable, reason) in [
        (("AWS_PROFILE", "typo"), "profile \"typo\" was not found"),
        (("AWS_PROFILE", "sso"), "sso_session in the AWS profile \"sso\" is not supported"),
        (("AWS_WEB_IDENTITY_TOKEN_FILE", "jwt"), "AWS_ROLE_ARN is not set"),
        (("AWS_CONTAINER_CREDENTIALS_FULL_URI", "MOCK/absent"), "container's credentials"),
    ] {
        let error = world.log_in(&[always[0], always[1], variable]).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(world.server.lines(), ["GET /absent"]);
}

#[test]
fn reads_keys_and_region_from_profile() {
    let world = World::start("aws-profile", Vec::new());
    world.scratch.write("config", "[profile ci]\nregion = ap-south-1\n");
    world.scratch.write("keys", "[ci]\naws_access_key_id = OWN\naws_secret_access_key = k\n");
    let headers = world.log_in(&[
        ("AWS_REGION", ""),
        ("AWS_PROFILE", "ci"),
        ("AWS_CONFIG_FILE", "config"),
        ("AWS_SHARED_CREDENTIALS_FILE", "keys"),
    ]);
    let headers = headers.unwrap();
    assert!(headers.contains("Credential=OWN/") && headers.contains("/ap-south-1/"), "{headers}");
}
