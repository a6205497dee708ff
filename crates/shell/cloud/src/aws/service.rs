//! A regional AWS API, with the credentials to call it.

use std::time::{SystemTime, UNIX_EPOCH};

use config::Discovery;
use http::{Method, Uri};
use syntax::gotime::GoTime;

use super::ca_bundle;
use super::credentials::resolve_credentials;
use super::profile::Profile;
use super::roles;
use super::signature::{Credentials, FormRequest, signed_headers};
use crate::environment::Environment;
use crate::request::{Request, Response};

pub(super) struct Service<'s> {
    name: &'static str,
    region: String,
    url: String,
    credentials: Credentials,
    environment: &'s Environment,
}

impl<'s> Service<'s> {
    /// Resolves the region, the endpoint and the credentials. Arguments take precedence over the
    /// environment.
    pub(super) async fn open(
        name: &'static str,
        arguments: &Discovery,
        environment: &'s Environment,
    ) -> Result<Self, String> {
        let region = region(arguments, environment).await?;
        // The region becomes part of a host name.
        if !region.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
            return Err("the region may contain only letters, digits and dashes".to_owned());
        }
        let owned = |key| arguments.argument(key).map(str::to_owned);
        let credentials = match (owned("access_key_id"), owned("secret_access_key")) {
            (Some(key_id), Some(secret)) => {
                let session_token = owned("session_token").unwrap_or_default();
                Credentials { key_id, secret, session_token }
            }
            (None, None) => {
                let sts = endpoint("sts", &region, environment);
                Box::pin(resolve_credentials(environment, &sts)).await?
            }
            _ => return Err("set both access_key_id and secret_access_key, or neither".to_owned()),
        };
        let url = owned("endpoint").unwrap_or_else(|| endpoint(name, &region, environment));
        let url = format!("{}/", url.trim_end_matches('/'));
        Ok(Self { name, region, url, credentials, environment })
    }

    /// Sends a signed `POST` request. Header names must be lowercase.
    pub(super) async fn post(
        &self,
        headers: &[(&str, &str)],
        body: String,
    ) -> Result<Response, String> {
        let uri: Uri = self.url.parse().map_err(|_| "the endpoint is not a valid URL")?;
        let form = FormRequest {
            host: uri.authority().map_or("", |authority| authority.as_str()),
            path: uri.path(),
            region: &self.region,
            service: self.name,
            body: &body,
            headers: headers.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
        };
        let headers = signed_headers(&form, &self.credentials, &signing_time());
        let request = Request::new(Method::POST, &self.url);
        let tls = ca_bundle::load(self.environment)?;
        Request { headers, body, tls, proxy: Some(self.environment), ..request }.send().await
    }
}

/// Returns the current time in the format of a signature.
pub(super) fn signing_time() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let now = i64::try_from(now).ok().and_then(|now| GoTime::new(now, 0));
    now.unwrap_or(GoTime::ZERO).rfc3339().replace(['-', ':'], "")
}

async fn region(arguments: &Discovery, environment: &Environment) -> Result<String, String> {
    let from_variable = || {
        environment.variable("AWS_REGION").or_else(|| environment.variable("AWS_DEFAULT_REGION"))
    };
    if let Some(region) = arguments.argument("region").or_else(from_variable) {
        return Ok(region.to_owned());
    }
    match roles::local_region(environment).await {
        Ok(region) => Ok(region),
        Err(error) => Profile::load(environment)?
            .region()
            .ok_or_else(|| format!("cannot determine the region ({error}); set region=")),
    }
}

pub(super) fn endpoint(service: &str, region: &str, environment: &Environment) -> String {
    let specific = format!("AWS_ENDPOINT_URL_{}", service.to_ascii_uppercase());
    let configured =
        environment.variable(&specific).or_else(|| environment.variable("AWS_ENDPOINT_URL"));
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    configured.map_or_else(|| format!("https://{service}.{region}.{domain}"), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This test only compares strings. Tests must never send requests to these hosts.
    #[test]
    fn default_endpoints_are_regional() {
        let default = |region| endpoint("ec2", region, &Environment::default());
        assert_eq!(default("eu-west-1"), "https://ec2.eu-west-1.amazonaws.com");
        assert_eq!(default("cn-north-1"), "https://ec2.cn-north-1.amazonaws.com.cn");
    }
}
