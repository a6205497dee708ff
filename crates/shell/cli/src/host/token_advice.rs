//! Advice for a command that ran without a token on a host that the set-up has configured.

use std::path::Path;

use syntax::shell::quoted;

use super::{Host, SavedTokens, has_packaged_units};
use crate::environment::Environment;

/// Says where to find the management token, and the token of `service` if that is saved here.
/// Returns `None` on a host that was configured by hand, where errors stay as in Consul.
pub(crate) fn token_advice(environment: &Environment, service: Option<&str>) -> Option<String> {
    // The packaged directory may be closed to this user.
    let is_set_up = |config: &Path| config.join("cluster-secrets.hcl").try_exists();
    let is_packaged = has_packaged_units() && is_set_up(Path::new("/etc/consul.d")).unwrap_or(true);
    if !is_packaged && !is_set_up(&Host::detect(environment, true).ok()?.config.path()).ok()? {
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
