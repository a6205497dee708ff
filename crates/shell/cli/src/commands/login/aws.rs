//! The proof for auth methods of type `aws-iam`: a signed request that asks AWS who its sender is,
//! and perhaps a second one that asks for the sender's role or user.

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
/// How long STS may take to answer. Private networks often have no way there.
const PATIENCE: Duration = Duration::from_secs(30);

/// The flags about AWS as typed.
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
        let doc = "Prove who asks by a request to AWS that is signed with the usual credentials: \
                   flags, environment, web identity, ~/.aws, container or instance role.";
        set.switch(&mut self.auto, "aws-auto-bearer-token", doc);
        let doc = "Prove path and tags of the role or user too, for auth methods with \
                   EnableIAMEntityDetails. The role or user needs the right to iam:GetRole or \
                   iam:GetUser.";
        set.switch(&mut self.entity, "aws-include-entity", doc);
        let doc = "The URL of STS, if it is not that of the region.";
        set.string(&mut self.endpoint, "aws-sts-endpoint", doc);
        let doc = "The region of AWS. Environment: AWS_REGION.";
        set.string(&mut self.region, "aws-region", doc);
        let doc = "The ServerIDHeaderValue of the auth method.";
        set.string(&mut self.server_id, "aws-server-id-header-value", doc);
        let doc = "The ID of the access key. Environment: AWS_ACCESS_KEY_ID.";
        set.string(&mut self.key_id, "aws-access-key-id", doc);
        let doc = "The access key. Environment: AWS_SECRET_ACCESS_KEY.";
        set.string(&mut self.secret, "aws-secret-access-key", doc);
        let doc = "The token of temporary credentials. Environment: AWS_SESSION_TOKEN.";
        set.string(&mut self.session, "aws-session-token", doc);
    }

    /// Whether the proof is made here.
    pub(super) const fn makes_bearer(&self) -> bool {
        self.auto
    }

    /// Checks that the flags go together.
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

    /// The proof.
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
        region.ok_or_else(|| "AWS region not found; name it with -aws-region".to_owned())
    }

    /// `sts` is the URL that the login's request is signed for.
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

/// Where a service of AWS is.
struct Target<'r> {
    url: String,
    region: &'r str,
    service: &'static str,
}

/// A part of AWS that has its own users, and a place of its own for them.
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

/// Signs requests of one moment.
struct Signer<'s> {
    by: Credentials,
    time: String,
    server_id: &'s str,
}

impl Signer<'_> {
    /// The headers of a signed form; `more` are further ones, by their names in lower case.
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

    /// The request for the role or user that the credentials belong to, as headers of the request
    /// that tells who they are. It is signed here, and sent by the cluster's server. First STS has
    /// to say whose the credentials are.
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
                "no answer from {host} within {PATIENCE:?}; name another with -aws-sts-endpoint"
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

/// Headers as the server of an auth method reads them: official ones know names in this form only.
fn in_json(headers: Vec<(String, String)>) -> String {
    let capital = |word: &str| match word.split_at_checked(1) {
        Some((first, rest)) => first.to_ascii_uppercase() + rest,
        None => String::new(),
    };
    let named = |name: &str| name.split('-').map(capital).collect::<Vec<_>>().join("-");
    let headers = headers.into_iter().map(|(name, value)| (named(&name), [value]));
    json!(headers.collect::<BTreeMap<_, _>>()).to_string()
}
