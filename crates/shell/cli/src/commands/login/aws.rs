//! Builds the bearer token for `aws-iam` auth methods: a signed `sts:GetCallerIdentity` request,
//! optionally with a signed `iam:GetRole` or `iam:GetUser` request.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use auth::entity_of;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;
use syntax::gotime::GoTime;
use tokio::time::timeout;

use super::aws_credentials;
use super::aws_profile::Profile;
use super::signature::{Credentials, Form, signed};
use crate::client::{Client, ClientOptions, encode_query};
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::report::Failure;

const BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";
const FORM: &str = "application/x-www-form-urlencoded; charset=utf-8";
/// Timeout for STS requests. STS is often unreachable from private networks.
const PATIENCE: Duration = Duration::from_secs(30);

/// The `-aws-…` flags.
#[derive(Default)]
pub(super) struct AwsFlags {
    auto: bool,
    entity: bool,
    endpoint: String,
    region: String,
    server_id: String,
    key_id: String,
    secret: String,
    session: String,
}

impl AwsFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "Log in with a signed AWS request instead of a bearer token file. Credentials come \
             from the flags, the environment, a web identity, ~/.aws, or the container or \
             instance role.";
        set.switch(&mut self.auto, "aws-auto-bearer-token", doc);
        let doc = "Include the path and tags of the IAM role or user, for auth methods with \
             EnableIAMEntityDetails. Requires the iam:GetRole or iam:GetUser permission.";
        set.switch(&mut self.entity, "aws-include-entity", doc);
        let doc = "URL of the STS endpoint. Default: the regional endpoint.";
        set.string(&mut self.endpoint, "aws-sts-endpoint", doc);
        let doc = "AWS region. Environment: AWS_REGION.";
        set.string(&mut self.region, "aws-region", doc);
        let doc =
            "Server ID to sign into the request. Must match the auth method's ServerIDHeaderValue.";
        set.string(&mut self.server_id, "aws-server-id-header-value", doc);
        let doc = "AWS access key ID. Environment: AWS_ACCESS_KEY_ID.";
        set.string(&mut self.key_id, "aws-access-key-id", doc);
        let doc = "AWS secret access key. Environment: AWS_SECRET_ACCESS_KEY.";
        set.string(&mut self.secret, "aws-secret-access-key", doc);
        let doc = "AWS session token, for temporary credentials. Environment: AWS_SESSION_TOKEN.";
        set.string(&mut self.session, "aws-session-token", doc);
    }

    /// Returns `true` if `-aws-auto-bearer-token` is set.
    pub(super) const fn makes_bearer(&self) -> bool {
        self.auto
    }

    /// Validates the combination of flags.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let Self { endpoint, region, server_id, key_id, secret, session, .. } = self;
        let others = [endpoint, region, server_id, key_id, secret, session];
        let missing = |flag: &str| Err(Failure::new(format!("Missing '{flag}' flag")));
        if !self.auto && (self.entity || others.iter().any(|value| !value.is_empty())) {
            return missing("-aws-auto-bearer-token");
        }
        match (key_id.is_empty(), secret.is_empty()) {
            (false, true) => missing("-aws-secret-access-key"),
            (true, false) => missing("-aws-access-key-id"),
            (true, true) if !session.is_empty() => missing("-aws-access-key-id"),
            _ => Ok(()),
        }
    }

    /// Builds the bearer token.
    pub(super) async fn bearer(&self, environment: &Environment) -> Result<String, String> {
        let region = &*self.region(environment)?;
        let url = match self.endpoint.as_str() {
            "" => format!("https://sts.{region}.{}/", Partition::of(region).domain),
            endpoint => format!("{}/", endpoint.trim_end_matches('/')),
        };
        let by = self.credentials(environment, &url).await?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let now = i64::try_from(now).ok().and_then(|now| GoTime::new(now, 0));
        let signer = Signer {
            by,
            time: now.unwrap_or(GoTime::ZERO).rfc3339().replace(['-', ':'], ""),
            server_id: &self.server_id,
        };
        let identity = Target { url, region, service: "sts" };
        let more = match self.entity {
            true => signer.entity(&identity, environment).await?,
            false => Vec::new(),
        };
        let headers = signer.headers(&identity, BODY, more);
        let encoded = |text: &str| STANDARD.encode(text);
        Ok(json!({
            "iam_http_request_method": "POST",
            "iam_request_url": encoded(&identity.url),
            "iam_request_headers": encoded(&in_json(headers)),
            "iam_request_body": encoded(BODY),
        })
        .to_string())
    }

    fn region(&self, environment: &Environment) -> Result<String, String> {
        let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        let variables = variables.map(|name| environment.variable(name).unwrap_or_default());
        let mut named = [self.region.as_str()].into_iter().chain(variables);
        let region = match named.find(|region| !region.is_empty()) {
            Some(region) => Some(region.to_owned()),
            None => Profile::load(environment)?.region(),
        };
        region.ok_or_else(|| "AWS region not found; set it with -aws-region".to_owned())
    }

    /// Resolves the AWS credentials. `sts` is the URL that the login request is signed for.
    async fn credentials(
        &self,
        environment: &Environment,
        sts: &str,
    ) -> Result<Credentials, String> {
        if !self.key_id.is_empty() {
            let (key_id, secret) = (self.key_id.clone(), self.secret.clone());
            return Ok(Credentials { key_id, secret, session: self.session.clone() });
        }
        let variables = ["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"];
        let named = variables.into_iter().find_map(|name| environment.variable(name));
        let sts = named.filter(|_| self.endpoint.is_empty()).unwrap_or(sts);
        Box::pin(aws_credentials::find(environment, sts)).await
    }
}

/// The endpoint of an AWS service.
struct Target<'r> {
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
    fn of(region: &str) -> Self {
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
    by: Credentials,
    time: String,
    server_id: &'s str,
}

impl Signer<'_> {
    /// Returns the headers of a signed form request, including `more`, whose names must be
    /// lowercase.
    fn headers(
        &self,
        to: &Target<'_>,
        body: &str,
        more: Vec<(String, String)>,
    ) -> Vec<(String, String)> {
        let rest = to.url.split_once("://").map_or("", |(_, rest)| rest);
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let mut headers = more;
        headers.push(("content-type".to_owned(), FORM.to_owned()));
        if !self.server_id.is_empty() {
            headers.push(("x-consul-iam-serverid".to_owned(), self.server_id.to_owned()));
        }
        let form = Form { host, path, region: to.region, service: to.service, body, headers };
        signed(&form, &self.by, &self.time)
    }

    /// Builds the signed `iam:GetRole` or `iam:GetUser` request, encoded as headers of the identity
    /// request, for the server to send. Calls STS first to find the role or user name.
    async fn entity(
        &self,
        identity: &Target<'_>,
        environment: &Environment,
    ) -> Result<Vec<(String, String)>, String> {
        let failed = |error: String| format!("failed to get the caller's identity: {error}");
        let options = ClientOptions::elsewhere(&identity.url);
        let options = options.map(|options| options.with_proxy_of(environment));
        let client = options.and_then(Client::new).map_err(|error| failed(error.to_string()))?;
        let headers = self.headers(identity, BODY, Vec::new());
        let asked = client.post("/").headers(headers).bytes(BODY.into()).send_ok();
        let silent = |_| {
            let host = &identity.url;
            failed(format!(
                "no response from {host} within {PATIENCE:?}; set another endpoint with \
                 -aws-sts-endpoint"
            ))
        };
        let asked = timeout(PATIENCE, asked).await.map_err(silent)?;
        let answer = asked.map_err(|error| failed(error.to_string()))?;
        let found = entity_of(&String::from_utf8_lossy(&answer.body));
        let (kind, name) = found.map_err(|error| failed(error.to_string()))?;

        let Partition { iam, iam_region, .. } = Partition::of(identity.region);
        let target = Target { url: format!("https://{iam}/"), region: iam_region, service: "iam" };
        let name = encode_query(&name);
        let body = format!("Action=Get{kind}&{kind}Name={name}&Version=2010-05-08");
        let headers = in_json(self.headers(&target, &body, Vec::new()));
        let parts = [("method", "POST".to_owned()), ("url", target.url), ("headers", headers)];
        let parts = parts.into_iter().chain([("body", body)]);
        Ok(parts.map(|(part, value)| (format!("x-consul-iam-getentity-{part}"), value)).collect())
    }
}

/// Serializes headers as JSON with canonical capitalization, the only form that Consul servers
/// recognize.
fn in_json(headers: Vec<(String, String)>) -> String {
    let capital = |word: &str| match word.split_at_checked(1) {
        Some((first, rest)) => first.to_ascii_uppercase() + rest,
        None => String::new(),
    };
    let named = |name: &str| name.split('-').map(capital).collect::<Vec<_>>().join("-");
    let headers = headers.into_iter().map(|(name, value)| (named(&name), [value]));
    json!(headers.collect::<BTreeMap<_, _>>()).to_string()
}
