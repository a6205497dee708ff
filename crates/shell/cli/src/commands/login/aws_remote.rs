//! Fetches temporary AWS role credentials by web identity (EKS), from a container endpoint (ECS,
//! EKS Pod Identity), or from the instance metadata service (EC2).
//!
//! Error messages omit response bodies and URL paths, because both can contain credentials.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use auth::{AwsSessionCredentials, aws_error_code};
use http::Uri;
use serde_json::Value;
use tokio::time::timeout;

use super::signature::Credentials;
use crate::client::{Client, ClientError, ClientOptions, Request, Response, encode_query};
use crate::environment::Environment;
use crate::input;

/// Timeout for requests to STS or a container endpoint.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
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

/// Returns `true` if the variable is set to `true`, ignoring case.
pub(super) fn is_env_true(environment: &Environment, name: &str) -> bool {
    environment.variable(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Exchanges the token in `file` for the credentials of `AWS_ROLE_ARN`.
pub(super) async fn from_web_identity(
    environment: &Environment,
    file: &str,
    sts: &str,
) -> Result<Credentials, String> {
    let role = environment.variable("AWS_ROLE_ARN").ok_or("AWS_ROLE_ARN is not set")?;
    let session_token = environment.variable("AWS_ROLE_SESSION_NAME").unwrap_or("consul-login");
    let token = read_token(environment, file)?;
    let [role, session_token, token] = [role, session_token, token.as_str()].map(encode_query);
    let body = format!(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={role}\
         &RoleSessionName={session_token}&WebIdentityToken={token}"
    );
    let options =
        ClientOptions::external(sts).map(|options| options.with_proxy_from_env(environment));
    let client = options.and_then(Client::new).map_err(|error| error.to_string())?;
    let headers = single_header("content-type", "application/x-www-form-urlencoded");
    let response =
        send_with_timeout(client.post("/").headers(headers).bytes(body.into()), REQUEST_TIMEOUT)
            .await?;
    let xml = String::from_utf8_lossy(&response.body);
    if response.status != 200 {
        let code = aws_error_code(&xml).unwrap_or_else(|| "no error code".to_owned());
        return Err(format!("STS responded with status {} ({code})", response.status));
    }
    let AwsSessionCredentials { key_id, secret, session_token } =
        AwsSessionCredentials::from_web_identity(&xml)?;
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
    let headers = token.map(|token| single_header("authorization", &token)).unwrap_or_default();
    // The client already prefixes requests with the URL's path, minus any trailing slash. Request
    // `/` only if the URL has no path or ends with a slash.
    let has_path = url.matches('/').count() > 2 && !url.ends_with('/');
    let client = client(url)?;
    let request = client.get(if has_path { "" } else { "/" }).headers(headers);
    parse_credentials(&require_ok(send_with_timeout(request, REQUEST_TIMEOUT).await?)?)
}

/// Fetches the instance profile's credentials by IMDSv2, falling back to IMDSv1.
pub(super) async fn from_instance_metadata(
    environment: &Environment,
) -> Result<Credentials, String> {
    let client = client(metadata_url(
        environment.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
        environment.variable("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"),
    ))?;
    let seconds = environment.variable("AWS_METADATA_SERVICE_TIMEOUT");
    let seconds = seconds.and_then(|seconds| seconds.parse::<u16>().ok());
    let limit = seconds.map_or(METADATA_TIMEOUT, |seconds| Duration::from_secs(seconds.into()));
    let ttl = single_header("x-aws-ec2-metadata-token-ttl-seconds", "60");
    let session = send_with_timeout(client.put("/latest/api/token").headers(ttl), limit).await;
    // If the instance's hop limit is 1, the IMDSv2 token response never reaches a container. Fall
    // back to IMDSv1, which needs no token.
    let headers = match session.and_then(require_ok) {
        Ok(token) => {
            single_header("x-aws-ec2-metadata-token", String::from_utf8_lossy(&token.body).trim())
        }
        Err(error) if is_env_true(environment, "AWS_EC2_METADATA_V1_DISABLED") => {
            return Err(error);
        }
        Err(_) => Vec::new(),
    };
    let roles = send_with_timeout(client.get(ROLES_PATH).headers(headers.clone()), limit).await?;
    if roles.status == 404 {
        return Err("the instance has no IAM role".to_owned());
    }
    let roles = String::from_utf8_lossy(&require_ok(roles)?.body).into_owned();
    let role = roles.split_whitespace().next().ok_or("the instance has no IAM role")?;
    let request = client.get(&format!("{ROLES_PATH}{role}")).headers(headers);
    parse_credentials(&require_ok(send_with_timeout(request, limit).await?)?)
}

fn metadata_url<'u>(endpoint: Option<&'u str>, mode: Option<&str>) -> &'u str {
    let is_ipv6 = mode.is_some_and(|mode| mode.eq_ignore_ascii_case("ipv6"));
    endpoint.unwrap_or(if is_ipv6 { "http://[fd00:ec2::254]" } else { "http://169.254.169.254" })
}

/// Creates a client that bypasses any proxy, since these endpoints are local to the host.
fn client(url: &str) -> Result<Client, String> {
    ClientOptions::external(url).and_then(Client::new).map_err(|error| error.to_string())
}

fn single_header(name: &str, value: &str) -> Vec<(String, String)> {
    vec![(name.to_owned(), value.to_owned())]
}

fn read_token(environment: &Environment, file: &str) -> Result<String, String> {
    let text = input::decode_text(input::read_file(environment, file))
        .map_err(|error| error.to_string())?;
    Ok(text.trim().to_owned())
}

async fn send_with_timeout(request: Request<'_>, limit: Duration) -> Result<Response, String> {
    match timeout(limit, request.send()).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(ClientError::Transport { reason, .. })) => Err(reason),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("request timed out after {}s", limit.as_secs())),
    }
}

fn require_ok(response: Response) -> Result<Response, String> {
    match response.status {
        200 => Ok(response),
        status => Err(format!("the endpoint responded with status {status}")),
    }
}

/// Parses the JSON credentials returned by a container endpoint or the metadata service.
fn parse_credentials(response: &Response) -> Result<Credentials, String> {
    let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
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
