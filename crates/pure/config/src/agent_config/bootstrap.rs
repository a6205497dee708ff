//! `bootstrap` and `bootstrap_expect`: conditions for the first leader election.

use crate::error::ConfigError;
use crate::read::is_enabled;
use crate::settings::Settings;
use crate::warning::Warning;

/// Returns the validated `(bootstrap, bootstrap_expect)` pair. `bootstrap_expect = 1` is equivalent
/// to `bootstrap`.
pub(super) fn build(
    settings: &Settings,
    server: bool,
    warnings: &mut Vec<Warning>,
) -> Result<(bool, u32), ConfigError> {
    const BOOTSTRAP_EXPECT_KEY: &str = "bootstrap_expect";
    let mut bootstrap = is_enabled(settings, "bootstrap");
    let mut expect = settings.int(BOOTSTRAP_EXPECT_KEY).unwrap_or(0);
    if expect == 1 {
        (bootstrap, expect) = (true, 0);
    }
    if bootstrap && !server {
        return Err(ConfigError::BootstrapOnClient);
    }
    if expect < 0 {
        return Err(ConfigError::Negative { key: BOOTSTRAP_EXPECT_KEY, value: expect });
    }
    if expect > 0 && !server {
        return Err(ConfigError::BootstrapExpectOnClient);
    }
    if expect > 0 && settings.is_dev() {
        return Err(ConfigError::BootstrapExpectInDevMode);
    }
    if expect > 0 && bootstrap {
        return Err(ConfigError::BootstrapExpectWithBootstrap);
    }
    let servers = u32::try_from(expect)
        .map_err(|_| ConfigError::TooLarge { key: BOOTSTRAP_EXPECT_KEY, value: expect })?;
    if servers > 0 {
        warnings.push(Warning::BootstrapExpectIgnored { servers });
    }
    Ok((bootstrap, servers))
}
