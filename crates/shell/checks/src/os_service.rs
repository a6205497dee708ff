//! OS service checks, using systemd.

use std::{path::Path, time::Duration};

use model::{CheckStatus, Str};

use crate::{Outcome, script::ScriptProbe};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OsServiceProbe {
    /// Unit name, such as `nginx`.
    pub(crate) name: Str,
}

impl OsServiceProbe {
    /// Returns the reason why OS service checks cannot run on this host, if any.
    pub(crate) fn unavailable_reason() -> Option<String> {
        // Detect systemd in the way that sd_booted(3) documents.
        let has_systemd = Path::new("/run/systemd/system").is_dir();
        (!has_systemd).then(|| {
            "os_service checks require systemd, which is not running on this host".to_owned()
        })
    }

    /// Queries systemd for the unit's state.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        if let Some(reason) = Self::unavailable_reason() {
            return Outcome::critical(reason);
        }
        let args = ["systemctl", "is-active", "--", &self.name].map(Str::from).to_vec();
        map_unit_state(&self.name, ScriptProbe { args, max_output: 256 }.run(timeout).await)
    }
}

/// Maps the result of `systemctl is-active` to an outcome.
fn map_unit_state(name: &str, result: Outcome) -> Outcome {
    let state = result.output.trim();
    match (result.status, state) {
        (CheckStatus::Passing, _) => Outcome::passing(format!("Service \"{name}\" is healthy")),
        (_, "activating" | "deactivating" | "reloading" | "maintenance") => {
            Outcome::warning(format!("Service \"{name}\" is {state}"))
        }
        (_, "inactive" | "failed" | "unknown") => {
            Outcome::critical(format!("Service \"{name}\" is {state}"))
        }
        _ => Outcome::critical(result.output),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_unit_state_to_outcome() {
        let map = |result| map_unit_state("web", result);
        let healthy = Outcome::passing("Service \"web\" is healthy");
        assert_eq!(map(Outcome::passing("active\n")), healthy);
        let starting = Outcome::warning("Service \"web\" is activating");
        assert_eq!(map(Outcome::critical("activating\n")), starting);
        let failed = Outcome::critical("Service \"web\" is failed");
        assert_eq!(map(Outcome::critical("failed\n")), failed);
        let bus_error = Outcome::warning("Failed to connect to bus");
        assert_eq!(map(bus_error).status, CheckStatus::Critical);
    }
}
