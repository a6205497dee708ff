//! AWS profiles from `~/.aws/credentials` and `~/.aws/config`.

use std::collections::BTreeMap;

use super::credential_process;
use super::signature::Credentials;
use crate::environment::Environment;

/// Profile settings that select an unsupported credential source.
const UNSUPPORTED_SETTINGS: [&str; 3] = ["role_arn", "sso_session", "sso_start_url"];

/// The profile selected by `AWS_PROFILE`.
pub struct Profile {
    name: String,
    settings: BTreeMap<String, String>,
}

impl std::fmt::Debug for Profile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Profile").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Profile {
    /// Loads the profile from the AWS config and credentials files. The credentials file takes
    /// precedence, and missing files are treated as empty.
    pub fn load(environment: &Environment) -> Result<Self, String> {
        let name = environment.variable("AWS_PROFILE").unwrap_or("default").to_owned();
        let mut settings = BTreeMap::new();
        for (variable, file) in
            [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
        {
            let default_path =
                || environment.variable("HOME").map(|home| format!("{home}/.aws/{file}"));
            let path = environment.variable(variable).map(str::to_owned).or_else(default_path);
            let Some(path) = path else { continue };
            let text = environment.read_if_exists(&path)?.unwrap_or_default();
            settings.extend(parse_section(&text, &name));
        }
        Ok(Self { name, settings })
    }

    pub fn region(&self) -> Option<String> {
        self.settings.get("region").cloned()
    }

    pub(super) fn ca_bundle(&self) -> Option<String> {
        self.settings.get("ca_bundle").cloned()
    }

    /// Returns the profile's static keys or those of its `credential_process`, or `None` if the
    /// next source in the credential chain should be tried.
    ///
    /// # Errors
    ///
    /// Fails if a named profile does not exist, or its credentials are incomplete or unsupported.
    pub(super) async fn credentials(
        &self,
        environment: &Environment,
    ) -> Result<Option<Credentials>, String> {
        let (name, value) = (&self.name, |setting: &str| self.settings.get(setting).cloned());
        match (value("aws_access_key_id"), value("aws_secret_access_key")) {
            (Some(key_id), Some(secret)) => {
                let session_token = value("aws_session_token").unwrap_or_default();
                return Ok(Some(Credentials { key_id, secret, session_token }));
            }
            (None, None) => {}
            _ => {
                return Err(format!(
                    "the AWS profile {name:?} needs both aws_access_key_id and aws_secret_access_key"
                ));
            }
        }
        if let Some(setting) =
            UNSUPPORTED_SETTINGS.into_iter().find(|setting| value(setting).is_some())
        {
            return Err(format!(
                "{setting} in the AWS profile {name:?} is not supported; put its credentials into \
                 the environment with `aws configure export-credentials --format env`"
            ));
        }
        if let Some(command) = value("credential_process") {
            let credentials = Box::pin(credential_process::run(&command, environment)).await;
            return credentials.map(Some).map_err(|cause| {
                format!(
                    "credential_process in the AWS profile {name:?} failed: {cause}; run it as \
                     this user to see its messages"
                )
            });
        }
        if self.settings.is_empty() && name != "default" {
            return Err(format!("the AWS profile {name:?} was not found; check AWS_PROFILE"));
        }
        Ok(None)
    }
}

/// Returns the non-empty settings in section `[NAME]` or `[profile NAME]`.
fn parse_section(text: &str, profile: &str) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    let mut is_inside = false;
    for line in text.lines().map(str::trim) {
        if let Some(heading) = line.strip_prefix('[') {
            let heading = heading.split(']').next().unwrap_or_default().trim();
            is_inside = heading.strip_prefix("profile ").unwrap_or(heading).trim() == profile;
        } else if let Some((name, value)) = line.split_once('=')
            && is_inside
            && !value.trim().is_empty()
        {
            settings.insert(name.trim().to_owned(), value.trim().to_owned());
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::parse_section;

    #[test]
    fn section_ends_at_next_heading() {
        let text = "[default]\naws_access_key_id = A\naws_secret_access_key = B\n\n[profile ci]\n\
                    aws_access_key_id=C\naws_secret_access_key=D\naws_session_token=E\n";
        assert_eq!(parse_section(text, "default").into_values().collect::<Vec<_>>(), ["A", "B"]);
        assert_eq!(parse_section(text, "ci")["aws_session_token"], "E");
        assert!(parse_section(text, "absent").is_empty());
    }
}
