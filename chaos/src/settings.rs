//! The arguments that `xtask` passes to a run.

use std::path::PathBuf;
use std::time::Duration;

use crate::schedule::Kind;

const USAGE: &str =
    "usage: chaos FAULTS [MINUTES SEED BINARY LAST_RELEASE ENVOY optimized|unoptimized]";

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) kinds: Vec<Kind>,
    /// Time for the rounds, which follow the set-up and the upgrade.
    pub(crate) duration: Duration,
    pub(crate) seed: u64,
    pub(crate) consul: PathBuf,
    pub(crate) last_release: PathBuf,
    pub(crate) envoy: PathBuf,
    pub(crate) is_optimized: bool,
}

impl Settings {
    pub(crate) fn parse(args: &[String]) -> Result<Self, String> {
        let [faults, minutes, seed, consul, last_release, envoy, build] = args else {
            return Err(USAGE.to_owned());
        };
        let minutes: u32 = minutes.parse().ok().filter(|minutes| *minutes > 0).ok_or(USAGE)?;
        Ok(Self {
            kinds: Kind::parse_list(faults)?,
            duration: Duration::from_secs(60 * u64::from(minutes)),
            seed: seed.parse().map_err(|_| USAGE)?,
            consul: consul.into(),
            last_release: last_release.into(),
            envoy: envoy.into(),
            is_optimized: build != "unoptimized",
        })
    }

    /// Returns the pause between two steps of a workload, which is longer for a slow binary.
    pub(crate) fn pause(&self, milliseconds: u64) -> Duration {
        Duration::from_millis(if self.is_optimized { milliseconds } else { 2 * milliseconds })
    }
}
