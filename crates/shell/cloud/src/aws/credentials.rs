//! The AWS SDK credential chain. If a configured source fails, later sources are not tried, because
//! they could log in as a different principal.

use super::profile::Profile;
use super::roles;
use super::signature::Credentials;
use crate::environment::Environment;

/// Resolves AWS credentials from the first configured source: environment variables, web identity,
/// the files in `~/.aws`, the container endpoint, then instance metadata. `sts` is the URL at which
/// a web identity token is exchanged.
pub async fn resolve_credentials(
    environment: &Environment,
    sts: &str,
) -> Result<Credentials, String> {
    let variable = |name| environment.variable(name).map(str::to_owned);
    if let (Some(key_id), Some(secret)) =
        (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"))
    {
        let session_token = variable("AWS_SESSION_TOKEN").unwrap_or_default();
        return Ok(Credentials { key_id, secret, session_token });
    }
    if let Some(file) = environment.variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
        let credentials = roles::from_web_identity(environment, file, sts).await;
        return credentials
            .map_err(|error| format!("failed to assume a role by web identity: {error}"));
    }
    if let Some(credentials) = Profile::load(environment)?.credentials(environment).await? {
        return Ok(credentials);
    }
    let relative = environment.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    let full = environment.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    if let Some(url) = roles::container_url(relative, full)? {
        let credentials = roles::from_container(environment, &url).await;
        return credentials
            .map_err(|error| format!("failed to get the container's credentials: {error}"));
    }
    let credentials = roles::from_instance_metadata(environment).await;
    credentials.map_err(|error| {
        format!(
            "no AWS credentials in flags, environment or ~/.aws, and no web identity or container \
             role; instance metadata: {error}"
        )
    })
}
