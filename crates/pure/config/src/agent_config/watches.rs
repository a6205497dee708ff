//! `watches`: watches defined in the agent's configuration.

use crate::error::ConfigError;
use crate::settings::Settings;
use crate::warning::Warning;
use crate::watch::Watch;

pub(super) fn build(
    settings: &Settings,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<Watch>, ConfigError> {
    let blocks = settings.blocks_with_origin("watches").into_iter().enumerate();
    let watches = blocks.map(|(index, (object, origin))| {
        let uses_handler = object.contains_key("handler");
        let deprecation = Warning::DeprecatedKey { old: "watches.handler", new: "watches.args" };
        if uses_handler && !warnings.contains(&deprecation) {
            warnings.push(deprecation);
        }
        Watch::read(object).map_err(|error| {
            let cause = error.to_string();
            ConfigError::Definition { section: "watches", index, cause, origin }
        })
    });
    watches.collect()
}
