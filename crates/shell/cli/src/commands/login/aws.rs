//! Builds the bearer token for `aws-iam` auth methods: a signed `sts:GetCallerIdentity` request,
//! optionally with a signed `iam:GetRole` or `iam:GetUser` request.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use auth::parse_aws_entity;
use base64::{Engine, engine::general_purpose::STANDARD};
use cloud::aws::{Credentials, FormRequest, Profile, signed_headers};
use serde_json::json;
use syntax::gotime::GoTime;
use tokio::time::timeout;

use crate::client::{Client, ClientOptions, encode_query};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::report::Failure;

const GET_CALLER_IDENTITY_BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";
const FORM_CONTENT_TYPE: &str = "application/x-www-form-urlencoded; charset=utf-8";
/// Timeout for STS requests. STS is often unreachable from private networks.
const STS_TIMEOUT: Duration = Duration::from_secs(30);

/// The `-aws-…` flags.
#[derive(Default)]
pub(super) struct AwsFlags {
    auto_bearer_token: bool,
    include_entity: bool,
    endpoint: String,
    region: String,
    server_id: String,
    key_id: String,
    secret: String,
    session_token: String,
}

impl AwsFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "Log in with a signed AWS request instead of a bearer token file. AWS \
            credentials are read from the -aws-* flags, environment variables, a web identity \
            token, the shared files in ~/.aws, or the IAM role of the container or EC2 instance.";
        set.switch(&mut self.auto_bearer_token, "aws-auto-bearer-token", doc);
        let doc = "Allow the auth method to look up the path and tags of the IAM role or user. Use \
             this flag if the auth method has EnableIAMEntityDetails set. Requires the \
             iam:GetRole or iam:GetUser permission.";
        set.switch(&mut self.include_entity, "aws-include-entity", doc);
        let doc = "URL of the AWS Security Token Service (STS) endpoint. Default: the regional \
             endpoint.";
        set.string(&mut self.endpoint, "aws-sts-endpoint", doc);
        let doc = "AWS region. Environment: AWS_REGION.";
        set.string(&mut self.region, "aws-region", doc);
        let doc = "Value of the server ID header to include in the signed AWS request. Must match \
            the auth method's ServerIDHeaderValue.";
        set.string(&mut self.server_id, "aws-server-id-header-value", doc);
        let doc = "AWS access key ID. Environment: AWS_ACCESS_KEY_ID.";
        set.string(&mut self.key_id, "aws-access-key-id", doc);
        let doc = "AWS secret access key. Environment: AWS_SECRET_ACCESS_KEY.";
        set.string(&mut self.secret, "aws-secret-access-key", doc);
        let doc = "AWS session token, for temporary credentials. Environment: AWS_SESSION_TOKEN.";
        set.string(&mut self.session_token, "aws-session-token", doc);
    }

    /// Returns `true` if `-aws-auto-bearer-token` is set.
    pub(super) const fn generates_bearer_token(&self) -> bool {
        self.auto_bearer_token
    }

    /// Validates the combination of flags.
    pub(super) fn validate(&self) -> Result<(), Failure> {
        let Self { endpoint, region, server_id, key_id, secret, session_token, .. } = self;
        let string_flags = [endpoint, region, server_id, key_id, secret, session_token];
        let missing = |flag: &str| Err(Failure::new(format!("Missing '{flag}' flag")));
        if !self.auto_bearer_token
            && (self.include_entity || string_flags.iter().any(|value| !value.is_empty()))
        {
            return missing("-aws-auto-bearer-token");
        }
        match (key_id.is_empty(), secret.is_empty()) {
            (false, true) => missing("-aws-secret-access-key"),
            (true, false) => missing("-aws-access-key-id"),
            (true, true) if !session_token.is_empty() => missing("-aws-access-key-id"),
            _ => Ok(()),
        }
    }

    /// Builds the bearer token.
    pub(super) async fn build_bearer_token(
        &self,
        environment: &Environment,
    ) -> Result<String, String> {
        let region = &*self.region(environment)?;
        let url = match self.endpoint.as_str() {
            "" => format!("https://sts.{region}.{}/", Partition::for_region(region).domain),
            endpoint => format!("{}/", endpoint.trim_end_matches('/')),
        };
        let credentials = self.resolve_credentials(environment, &url).await?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let now = i64::try_from(now).ok().and_then(|now| GoTime::new(now, 0));
        let signer = Signer {
            credentials,
            time: now.unwrap_or(GoTime::ZERO).rfc3339().replace(['-', ':'], ""),
            server_id: &self.server_id,
        };
        let identity = ServiceEndpoint { url, region, service: "sts" };
        let extra_headers = if self.include_entity {
            signer.entity_request_headers(&identity, environment).await?
        } else {
            Vec::new()
        };
        let headers = signer.sign_headers(&identity, GET_CALLER_IDENTITY_BODY, extra_headers);
        let encoded = |text: &str| STANDARD.encode(text);
        Ok(json!({
            "iam_http_request_method": "POST",
            "iam_request_url": encoded(&identity.url),
            "iam_request_headers": encoded(&headers_to_json(headers)),
            "iam_request_body": encoded(GET_CALLER_IDENTITY_BODY),
        })
        .to_string())
    }

    fn region(&self, environment: &Environment) -> Result<String, String> {
        let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        let variables = variables.map(|name| environment.variable(name).unwrap_or_default());
        let mut candidates = [self.region.as_str()].into_iter().chain(variables);
        let region = match candidates.find(|region| !region.is_empty()) {
            Some(region) => Some(region.to_owned()),
            None => Profile::load(&cloud_environment(environment))?.region(),
        };
        region.ok_or_else(|| "AWS region not found; set it with -aws-region".to_owned())
    }

    /// Resolves the AWS credentials. `sts` is the URL that the login request is signed for.
    async fn resolve_credentials(
        &self,
        environment: &Environment,
        sts: &str,
    ) -> Result<Credentials, String> {
        if !self.key_id.is_empty() {
            let key_id = self.key_id.clone();
            let secret = self.secret.clone();
            return Ok(Credentials { key_id, secret, session_token: self.session_token.clone() });
        }
        let variables = ["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"];
        let endpoint_override = variables.into_iter().find_map(|name| environment.variable(name));
        let sts = endpoint_override.filter(|_| self.endpoint.is_empty()).unwrap_or(sts);
        Box::pin(cloud::aws::resolve_credentials(&cloud_environment(environment), sts)).await
    }
}

fn cloud_environment(environment: &Environment) -> cloud::Environment {
    let variables = environment.variables.clone();
    let directory = environment.directory.clone();
    cloud::Environment { variables, directory, ..cloud::Environment::default() }
}

/// The endpoint of an AWS service.
struct ServiceEndpoint<'r> {
    url: String,
    region: &'r str,
    service: &'static str,
}

/// An AWS partition, with its domain and IAM endpoint.
struct Partition {
    domain: &'static str,
    iam: &'static str,
    iam_region: &'static str,
}

impl Partition {
    fn for_region(region: &str) -> Self {
        let (domain, iam, iam_region) = match region {
            region if region.starts_with("cn-") => {
                ("amazonaws.com.cn", "iam.cn-north-1.amazonaws.com.cn", "cn-north-1")
            }
            region if region.starts_with("us-gov-") => {
                ("amazonaws.com", "iam.us-gov.amazonaws.com", "us-gov-west-1")
            }
            _ => ("amazonaws.com", "iam.amazonaws.com", "us-east-1"),
        };
        Self { domain, iam, iam_region }
    }
}

/// Signs requests with one set of credentials and one timestamp.
struct Signer<'s> {
    credentials: Credentials,
    time: String,
    server_id: &'s str,
}

impl Signer<'_> {
    /// Returns the headers of a signed form request, including `extra_headers`, whose names must be
    /// lowercase.
    fn sign_headers(
        &self,
        target: &ServiceEndpoint<'_>,
        body: &str,
        extra_headers: Vec<(String, String)>,
    ) -> Vec<(String, String)> {
        let rest = target.url.split_once("://").map_or("", |(_, rest)| rest);
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let mut headers = extra_headers;
        headers.push(("content-type".to_owned(), FORM_CONTENT_TYPE.to_owned()));
        if !self.server_id.is_empty() {
            headers.push(("x-consul-iam-serverid".to_owned(), self.server_id.to_owned()));
        }
        let form = FormRequest {
            host,
            path,
            region: target.region,
            service: target.service,
            body,
            headers,
        };
        signed_headers(&form, &self.credentials, &self.time)
    }

    /// Builds a signed `iam:GetRole` or `iam:GetUser` request for the Consul server to send, and
    /// encodes it as extra headers of the `sts:GetCallerIdentity` request. Calls STS first to look
    /// up the role or user name.
    async fn entity_request_headers(
        &self,
        identity: &ServiceEndpoint<'_>,
        environment: &Environment,
    ) -> Result<Vec<(String, String)>, String> {
        let identity_error =
            |error: String| format!("failed to get the caller's identity: {error}");
        let options = ClientOptions::external(&identity.url);
        let options = options.map(|options| options.with_proxy_from_env(environment));
        let client =
            options.and_then(Client::new).map_err(|error| identity_error(error.to_string()))?;
        let headers = self.sign_headers(identity, GET_CALLER_IDENTITY_BODY, Vec::new());
        let request =
            client.post("/").headers(headers).bytes(GET_CALLER_IDENTITY_BODY.into()).send_ok();
        let timed_out = |_| {
            let host = &identity.url;
            identity_error(format!(
                "request to {host} timed out after {STS_TIMEOUT:?}; set another endpoint with \
                 -aws-sts-endpoint"
            ))
        };
        let request = timeout(STS_TIMEOUT, request).await.map_err(timed_out)?;
        let response = request.map_err(|error| identity_error(error.to_string()))?;
        let found = parse_aws_entity(&String::from_utf8_lossy(&response.body));
        let (kind, name) = found.map_err(|error| identity_error(error.to_string()))?;

        let Partition { iam, iam_region, .. } = Partition::for_region(identity.region);
        let target =
            ServiceEndpoint { url: format!("https://{iam}/"), region: iam_region, service: "iam" };
        let name = encode_query(&name);
        let body = format!("Action=Get{kind}&{kind}Name={name}&Version=2010-05-08");
        let headers = headers_to_json(self.sign_headers(&target, &body, Vec::new()));
        let parts = [("method", "POST".to_owned()), ("url", target.url), ("headers", headers)];
        let parts = parts.into_iter().chain([("body", body)]);
        Ok(parts.map(|(part, value)| (format!("x-consul-iam-getentity-{part}"), value)).collect())
    }
}

/// Serializes headers as JSON with canonical capitalization, the only form that Consul servers
/// recognize.
fn headers_to_json(headers: Vec<(String, String)>) -> String {
    let capitalize = |segment: &str| match segment.split_at_checked(1) {
        Some((first, rest)) => first.to_ascii_uppercase() + rest,
        None => String::new(),
    };
    let canonicalize = |name: &str| name.split('-').map(capitalize).collect::<Vec<_>>().join("-");
    let headers = headers.into_iter().map(|(name, value)| (canonicalize(&name), [value]));
    json!(headers.collect::<BTreeMap<_, _>>()).to_string()
}
