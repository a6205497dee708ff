//! Fetches temporary AWS role credentials by web identity (EKS), from a container endpoint (ECS,
//! EKS Pod Identity), or from the instance metadata service (EC2).
//!
//! Error messages omit response bodies and URL paths, because both can contain credentials.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use auth::{AwsSessionCredentials, aws_error_code};
use http::{Method, Uri};
use serde_json::Value;

use super::ca_bundle;
use super::signature::Credentials;
use crate::environment::Environment;
use crate::request::{Request, Response, encode};

/// Default timeout of an instance metadata request. The timeout is short, because the service never
/// responds outside EC2.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

const ECS_CREDENTIALS_IP: Ipv4Addr = Ipv4Addr::new(169, 254, 170, 2);
/// Non-loopback addresses that are allowed to serve container credentials over plain HTTP.
const CONTAINER_HOSTS: [IpAddr; 3] = [
    IpAddr::V4(ECS_CREDENTIALS_IP),
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];

const ROLES_PATH: &str = "/latest/meta-data/iam/security-credentials/";

/// Exchanges the token in `file` for the credentials of `AWS_ROLE_ARN`.
pub(super) async fn from_web_identity(
    environment: &Environment,
    file: &str,
    sts: &str,
) -> Result<Credentials, String> {
    let role = environment.variable("AWS_ROLE_ARN").ok_or("AWS_ROLE_ARN is not set")?;
    let session_token = environment.variable("AWS_ROLE_SESSION_NAME").unwrap_or("consul-login");
    let token = read_token(environment, file)?;
    let [role, session_token, token] = [role, session_token, token.as_str()].map(encode);
    let body = format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={role}\
         &RoleSessionName={session_token}&WebIdentityToken={token}"
    );
    let request = Request::new(Method::POST, format!("{}/", sts.trim_end_matches('/')))
        .header("content-type", Some("application/x-www-form-urlencoded"));
    let tls = ca_bundle::load(environment)?;
    let response = Request { body, tls, proxy: Some(environment), ..request }.send().await?;
    let xml = &response.body;
    if response.status != 200 {
        let code = aws_error_code(xml).unwrap_or_else(|| "no error code".to_owned());
        return Err(format!("STS responded with status {} ({code})", response.status));
    }
    let AwsSessionCredentials { key_id, secret, session_token } =
        AwsSessionCredentials::from_web_identity(xml)?;
    Ok(Credentials {
        key_id,
        secret: secret.expose().clone(),
        session_token: session_token.expose().clone(),
    })
}

/// Returns the container endpoint's URL, given its relative and full URI variables.
///
/// # Errors
/// Fails if the URL would send the authorization token to another host in plaintext.
pub(super) fn container_url(
    relative: Option<&str>,
    full: Option<&str>,
) -> Result<Option<String>, String> {
    if let Some(path) = relative {
        return Ok(Some(format!("http://{ECS_CREDENTIALS_IP}/{}", path.trim_start_matches('/'))));
    }
    let Some(url) = full else { return Ok(None) };
    let uri = url.parse::<Uri>().unwrap_or_default();
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost"
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback() || CONTAINER_HOSTS.contains(&ip));
    match (uri.scheme_str(), is_local) {
        (Some("https"), _) | (Some("http"), true) => Ok(Some(url.to_owned())),
        _ => Err("AWS_CONTAINER_CREDENTIALS_FULL_URI must be an https:// URL, or an http:// URL \
                  of a loopback, ECS or EKS address"
            .to_owned()),
    }
}

/// Fetches credentials from a container endpoint.
pub(super) async fn from_container(
    environment: &Environment,
    url: &str,
) -> Result<Credentials, String> {
    let token = match environment.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        Some(file) => Some(read_token(environment, file)?),
        None => environment.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned),
    };
    let request = Request::new(Method::GET, url).header("authorization", token.as_deref());
    let request = Request { tls: ca_bundle::load(environment)?, ..request };
    parse_credentials(&request.send().await?.require_ok()?)
}

/// Fetches the instance profile's credentials.
pub(super) async fn from_instance_metadata(
    environment: &Environment,
) -> Result<Credentials, String> {
    let metadata = InstanceMetadata::open(environment).await?;
    let roles = metadata.get(ROLES_PATH).await?;
    if roles.status == 404 {
        return Err("the instance has no IAM role".to_owned());
    }
    let roles = roles.require_ok()?;
    let role = roles.split_whitespace().next().ok_or("the instance has no IAM role")?;
    parse_credentials(&metadata.get(&format!("{ROLES_PATH}{role}")).await?.require_ok()?)
}

/// Returns the region of the ECS task or EC2 instance that this process runs in.
pub(super) async fn local_region(environment: &Environment) -> Result<String, String> {
    let parse = |body: String| serde_json::from_str::<Value>(&body).unwrap_or_default();
    let region = if let Some(url) = environment.variable("ECS_CONTAINER_METADATA_URI_V4") {
        let task = Request::new(Method::GET, format!("{url}/task")).send().await?;
        let task = parse(task.require_ok()?);
        task["TaskARN"].as_str().and_then(|arn| arn.split(':').nth(3)).map(str::to_owned)
    } else {
        let metadata = InstanceMetadata::open(environment).await?;
        let identity = metadata.get("/latest/dynamic/instance-identity/document").await?;
        parse(identity.require_ok()?)["region"].as_str().map(str::to_owned)
    };
    region.ok_or_else(|| "the metadata has no region".to_owned())
}

/// A session with the instance metadata service. Its requests bypass any proxy.
struct InstanceMetadata<'m> {
    url: &'m str,
    timeout: Duration,
    /// The IMDSv2 token; `None` for IMDSv1.
    token: Option<String>,
}

impl<'m> InstanceMetadata<'m> {
    async fn open(environment: &'m Environment) -> Result<Self, String> {
        if environment.is_true("AWS_EC2_METADATA_DISABLED") {
            return Err("disabled by AWS_EC2_METADATA_DISABLED".to_owned());
        }
        let url = metadata_url(
            environment.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
            environment.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"),
        );
        let url = url.trim_end_matches('/');
        let seconds = environment.variable("AWS_METADATA_SERVICE_TIMEOUT");
        let seconds = seconds.and_then(|seconds| seconds.parse::<u16>().ok());
        let timeout = seconds.map_or(METADATA_TIMEOUT, |it| Duration::from_secs(it.into()));
        let request = Request::new(Method::PUT, format!("{url}/latest/api/token"))
            .header("content-length", Some("0"))
            .header("x-aws-ec2-metadata-token-ttl-seconds", Some("60"));
        // If the instance's hop limit is 1, the IMDSv2 token response never reaches a container.
        // Fall back to IMDSv1, which needs no token.
        let session = Request { timeout, ..request }.send().await;
        let token = match session.and_then(Response::require_ok) {
            Ok(token) => Some(token.trim().to_owned()),
            Err(error) if environment.is_true("AWS_EC2_METADATA_V1_DISABLED") => return Err(error),
            Err(_) => None,
        };
        Ok(Self { url, timeout, token })
    }

    async fn get(&self, path: &str) -> Result<Response, String> {
        let request = Request::new(Method::GET, format!("{}{path}", self.url))
            .header("x-aws-ec2-metadata-token", self.token.as_deref());
        Request { timeout: self.timeout, ..request }.send().await
    }
}

fn metadata_url<'u>(endpoint: Option<&'u str>, mode: Option<&str>) -> &'u str {
    let is_ipv6 = mode.is_some_and(|mode| mode.eq_ignore_ascii_case("ipv6"));
    endpoint.unwrap_or(if is_ipv6 { "http://[fd00:ec2::254]" } else { "http://169.254.169.254" })
}

fn read_token(environment: &Environment, file: &str) -> Result<String, String> {
    Ok(environment.read(file)?.trim().to_owned())
}

/// Parses the JSON credentials returned by a container endpoint or the metadata service.
fn parse_credentials(body: &str) -> Result<Credentials, String> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let field = |name: &str| json[name].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    match (field("AccessKeyId"), field("SecretAccessKey")) {
        (Some(key_id), Some(secret)) => {
            Ok(Credentials { key_id, secret, session_token: field("Token").unwrap_or_default() })
        }
        _ => Err("the response is missing AccessKeyId or SecretAccessKey".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::{container_url, metadata_url};

    /// This test only compares URL strings. Tests must never send requests to these addresses.
    #[test]
    fn endpoint_urls_match_aws_sdks() {
        let relative = container_url(Some("/v2/c"), Some("http://127.0.0.1/")).unwrap();
        assert_eq!(relative.as_deref(), Some("http://169.254.170.2/v2/c"));
        assert_eq!(container_url(None, None), Ok(None));
        for good in ["http://169.254.170.23/v1", "http://[::1]:9/c", "https://other.example/c"] {
            assert_eq!(container_url(None, Some(good)).unwrap().as_deref(), Some(good));
        }
        for bad in ["http://other.example/c", "http://10.0.0.1/c", "unix:///c", "nope nope"] {
            assert!(container_url(None, Some(bad)).is_err(), "{bad}");
        }
        assert_eq!(metadata_url(None, None), "http://169.254.169.254");
        assert_eq!(metadata_url(None, Some("IPv6")), "http://[fd00:ec2::254]");
        assert_eq!(metadata_url(Some("http://127.0.0.1:9"), Some("IPv6")), "http://127.0.0.1:9");
    }
}
