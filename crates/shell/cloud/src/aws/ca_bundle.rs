//! The CAs that replace the system's for AWS endpoints.

use std::sync::Arc;

use rustls::ClientConfig;

use super::profile::Profile;
use crate::environment::Environment;

/// Loads the file that `AWS_CA_BUNDLE` or the profile's `ca_bundle` names, if any.
pub(super) fn load(environment: &Environment) -> Result<Option<Arc<ClientConfig>>, String> {
    // Ignore an unreadable profile, because credential sources that need no profile must work even
    // if `~/.aws` cannot be read.
    let from_profile = || Profile::load(environment).ok()?.ca_bundle();
    let path = environment.variable("AWS_CA_BUNDLE").map(str::to_owned).or_else(from_profile);
    let Some(path) = path else { return Ok(None) };
    let config = environment.read(&path).and_then(|pem| {
        pki::https_client_config(&pem, Vec::new)
            .map_err(|_| format!("{path} has no PEM certificate"))
    });
    config.map(Some).map_err(|cause| format!("{cause}; check AWS_CA_BUNDLE or ca_bundle"))
}
