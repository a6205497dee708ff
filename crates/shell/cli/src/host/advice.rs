//! Advice for a command that lacks a token or an agent, on a host that the set-up has configured.

use model::error_phrase::ANONYMOUS_LACKS_PERMISSION;
use syntax::shell::quoted;

use super::saved_tokens::{SavedTokens, agent_users};
use super::systemd::has_packaged_units;
use crate::environment::Environment;
use crate::report::Failure;

/// Hint appended when the agent's address refuses the connection.
pub(crate) const NO_AGENT_HINT: &str =
    "; no agent is listening at this address: start one (`consul agent -dev`), or set -http-addr";

fn is_set_up(environment: &Environment) -> bool {
    !agent_users(environment).is_empty()
}

/// Adapts the remedy in any command's error to this host.
pub(crate) fn with_advice(failure: Failure, environment: &Environment) -> Failure {
    let text = failure.to_string();
    if text.contains(ANONYMOUS_LACKS_PERMISSION)
        && let Some(advice) = token_advice(environment, None)
    {
        failure.append(&format!("\n{advice}"))
    } else if text.contains(NO_AGENT_HINT) && is_set_up(environment) {
        let sudo = if has_packaged_units() { "sudo " } else { "" };
        let remedy = format!(
            "; no agent is listening at this address: run `{sudo}consul doctor` to check this \
             host's agent, or set -http-addr"
        );
        failure.replace(NO_AGENT_HINT, &remedy)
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
    let sudo = if has_packaged_units() { "sudo " } else { "" };
    let mut lines = vec![format!(
        "No token was used. On any server, get one with `{sudo}consul cluster login`. Or give \
         -token-file with ~/.config/consul/tokens/management.token of the user that ran `consul \
         cluster init`."
    )];
    let tokens = SavedTokens::locate(environment).ok()?;
    lines.extend(tokens.explain_unused());
    if let Some(path) = service.map(|name| tokens.service_path(name)).filter(|path| path.exists()) {
        lines.push(format!(
            "To check only the caller's side, from here, add this before the names: -token-file {}",
            quoted(&path.display().to_string())
        ));
    }
    Some(lines.join("\n"))
}
