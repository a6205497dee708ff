//! The saved forward proxy of an outbound-only mesh gateway, whose unit has no other environment.

use connector::forward::ProxySettings;

use super::directory::Directory;
use super::layout::Host;
use super::systemd::{GATEWAY_UNIT, Unit};
use crate::environment::Environment;
use crate::outcome::Outcome;
use crate::report::Failure;

/// The settings with which the gateway starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct GatewayProxy {
    pub(crate) settings: ProxySettings,
    /// `true` if a gateway that already runs in the foreground has other settings.
    pub(crate) is_changed: bool,
}

impl GatewayProxy {
    /// Returns the settings in the environment, or `None` if it has no `HTTPS_PROXY`. An empty
    /// variable counts, because it is the way to remove a saved proxy.
    pub(crate) fn given(environment: &Environment) -> Result<Option<ProxySettings>, Failure> {
        let variable = |name: &str| environment.variables.get(name).cloned();
        let is_set = ["HTTPS_PROXY", "https_proxy"].iter().any(|name| variable(name).is_some());
        let settings = ProxySettings::from_variables(variable);
        address(&settings)?;
        Ok(is_set.then_some(settings))
    }

    /// Saves the `given` settings, or else reads the saved ones. `sudo` removes the variable by
    /// default, so its absence must not remove the proxy.
    pub(crate) async fn save_or_load(
        host: &Host,
        given: Option<ProxySettings>,
        outcome: &mut Outcome,
    ) -> Result<Self, Failure> {
        let files = host.data.subdirectory("gateway");
        let saved = load(&files)?;
        let settings = given.unwrap_or_else(|| saved.clone());
        let is_changed = settings != saved;
        let summary = match address(&settings)? {
            Some(address) => format!("Reach peers through the proxy {address}"),
            None => "Reach peers without a proxy; to use one, set HTTPS_PROXY and repeat the \
                     command, under sudo with -E"
                .to_owned(),
        };
        if outcome.step(is_changed, summary) {
            // Stop the gateway first, or an interruption would leave it with the earlier settings.
            if host.uses_systemd() {
                Unit::new(GATEWAY_UNIT).stop().await?;
            }
            for (name, value) in settings.expose_variables() {
                files.replace(&file_name(name), value)?;
            }
        }
        Ok(Self { settings, is_changed })
    }

    /// Deletes the saved settings, with their password.
    pub(crate) fn delete(host: &Host) -> Result<(), Failure> {
        let files = host.data.subdirectory("gateway");
        ["HTTPS_PROXY", "NO_PROXY"].iter().try_for_each(|name| files.remove(&file_name(name)))
    }
}

/// Returns the name of the file from which `consul-gateway.service` reads a variable.
fn file_name(variable: &str) -> String {
    variable.to_ascii_lowercase().replace('_', "-")
}

fn load(files: &Directory) -> Result<ProxySettings, Failure> {
    let read = |name: &str| files.read(&file_name(name)).map(Option::unwrap_or_default);
    Ok(ProxySettings::new(read("HTTPS_PROXY")?.trim_end(), read("NO_PROXY")?.trim_end()))
}

fn address(settings: &ProxySettings) -> Result<Option<String>, Failure> {
    settings.address().map_err(|error| {
        Failure::new(format!("Cannot use HTTPS_PROXY: {error}; {}", error.remedy()))
    })
}
