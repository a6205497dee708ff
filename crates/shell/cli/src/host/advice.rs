//! Advice for a command that lacks a token or an agent, on a host that the set-up has configured.

use std::path::Path;

use model::error_phrase::ANONYMOUS_LACKS_PERMISSION;
use syntax::shell::quoted;

use super::{Host, SavedTokens, has_packaged_units};
use crate::environment::Environment;
use crate::report::Failure;

/// Hint appended when the agent's address refuses the connection.
pub(crate) const NO_AGENT_HINT: &str =
    "; no agent is listening at this address: start one (`consul agent -dev`), or set -http-addr";
/// Replaces [`NO_AGENT_HINT`] on a host that the set-up has configured.
const STOPPED_AGENT_HINT: &str = "; no agent is listening at this address: repeat this host's \
                                  `consul cluster init` or `join` to start it, or set -http-addr";

fn is_set_up(environment: &Environment) -> bool {
    let has_secrets = |config: &Path| config.join("cluster-secrets.hcl").try_exists();
    // If this user may not read the packaged directory, assume that the host is set up.
    (has_packaged_units() && has_secrets(Path::new("/etc/consul.d")).unwrap_or(true))
        || Host::detect(environment, true)
            .is_ok_and(|host| has_secrets(&host.config.path()).unwrap_or(false))
}

/// Adapts the remedy in any command's error to this host.
pub(crate) fn with_advice(failure: Failure, environment: &Environment) -> Failure {
    let text = failure.to_string();
    if text.contains(ANONYMOUS_LACKS_PERMISSION)
        && let Some(advice) = token_advice(environment, None)
    {
        failure.append(&format!("\n{advice}"))
    } else if text.contains(NO_AGENT_HINT) && is_set_up(environment) {
        failure.replace(NO_AGENT_HINT, STOPPED_AGENT_HINT)
    } else {
        failure
    }
}

/// Says where to find the management token, and the token of `service` if that is saved here.
/// Returns `None` on a host that was configured by hand, where errors stay as in Consul.
pub(crate) fn token_advice(environment: &Environment, service: Option<&str>) -> Option<String> {
    if !is_set_up(environment) {
        return None;
    }
    let advice = "No token was used. Run this on the host and as the user that ran `consul cluster \
                  init`, or give -token-file with their ~/.config/consul/tokens/management.token.";
    let tokens = SavedTokens::locate(environment).ok()?;
    Some(match service.map(|name| tokens.service_path(name)).filter(|path| path.exists()) {
        Some(path) => format!(
            "{advice}\nTo check only the caller's side, from here, add this before the names: \
             -token-file {}",
            quoted(&path.display().to_string())
        ),
        None => advice.to_owned(),
    })
}
