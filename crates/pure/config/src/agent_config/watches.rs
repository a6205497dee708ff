//! `watches`: watches that the agent runs itself.

use crate::error::ConfigError;
use crate::settings::Settings;
use crate::warning::Warning;
use crate::watch::Watch;

pub(super) fn build(
    settings: &Settings,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<Watch>, ConfigError> {
    let typed = settings.placed_blocks("watches").into_iter().enumerate();
    let watches = typed.map(|(index, (object, origin))| {
        let is_old = object.contains_key("handler");
        let old = Warning::DeprecatedKey { old: "watches.handler", new: "watches.args" };
        if is_old && !warnings.contains(&old) {
            warnings.push(old);
        }
        Watch::read(object).map_err(|error| {
            let cause = error.to_string();
            ConfigError::Definition { section: "watches", index, cause, origin }
        })
    });
    watches.collect()
}
