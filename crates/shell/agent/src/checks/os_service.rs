//! OS service checks, using systemd.

use std::{path::Path, time::Duration};

use model::{CheckStatus, Str};

use super::{Outcome, script::ScriptProbe};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OsServiceProbe {
    /// Unit name, such as `nginx`.
    pub(super) name: Str,
}

impl OsServiceProbe {
    /// Returns the reason why OS service checks cannot run on this host, if any.
    pub(super) fn obstacle() -> Option<String> {
        // The test that sd_booted(3) documents.
        let runs = Path::new("/run/systemd/system").is_dir();
        (!runs).then(|| "os_service checks require systemd, which this machine does not run".to_owned())
    }

    /// Queries systemd for the unit's state.
    pub(super) async fn run(&self, timeout: Duration) -> Outcome {
        if let Some(obstacle) = Self::obstacle() {
            return Outcome::critical(obstacle);
        }
        let args = ["systemctl", "is-active", "--", &self.name].map(Str::from).to_vec();
        judge(&self.name, ScriptProbe { args, max_output: 256 }.run(timeout).await)
    }
}

/// Maps the result of `systemctl is-active` to an outcome.
fn judge(name: &str, said: Outcome) -> Outcome {
    let state = said.output.trim();
    match (said.status, state) {
        (CheckStatus::Passing, _) => Outcome::passing(format!("Service \"{name}\" is healthy")),
        (_, "activating" | "deactivating" | "reloading" | "maintenance") => {
            Outcome::warning(format!("Service \"{name}\" is {state}"))
        }
        (_, "inactive" | "failed" | "unknown") => {
            Outcome::critical(format!("Service \"{name}\" is {state}"))
        }
        _ => Outcome::critical(said.output),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_unit_state_to_outcome() {
        let judged = |said| judge("web", said);
        let healthy = Outcome::passing("Service \"web\" is healthy");
        assert_eq!(judged(Outcome::passing("active\n")), healthy);
        let starting = Outcome::warning("Service \"web\" is activating");
        assert_eq!(judged(Outcome::critical("activating\n")), starting);
        let failed = Outcome::critical("Service \"web\" is failed");
        assert_eq!(judged(Outcome::critical("failed\n")), failed);
        let nobody = Outcome::warning("Failed to connect to bus");
        assert_eq!(judged(nobody).status, CheckStatus::Critical);
    }
}
