//! Handling of unsupported settings: warns about keys without effect and rejects unenforceable
//! security settings.

use serde_json::Value;
use syntax::duration::GoDuration;

use crate::error::{ConfigError, RejectedSetting};
use crate::key::{Key, Kind, Support};
use crate::setting::Setting;
use crate::settings::Settings;
use crate::value;
use crate::warning::Warning;

/// Checks for unsupported settings. Returns a warning for each explicitly set key that has no
/// effect, or an error that lists all unenforceable security settings.
pub(crate) fn check(settings: &Settings) -> Result<Vec<Warning>, ConfigError> {
    let mut warnings = Vec::new();
    let mut rejected = Vec::new();
    for setting in settings.iter().filter(|setting| setting.origin.is_explicit()) {
        match setting.key.support {
            Support::Unimplemented(capability) if differs_from_default(setting) => {
                warnings.push(Warning::Unimplemented {
                    key: setting.path.clone(),
                    capability,
                    origin: setting.origin.clone(),
                })
            }
            Support::Enterprise(key) if is_set(&setting.value) => {
                let warning = Warning::Enterprise { key };
                if !warnings.contains(&warning) {
                    warnings.push(warning);
                }
            }
            Support::Rejected(consequence) if is_set(&setting.value) => {
                rejected.push(RejectedSetting {
                    key: setting.path.clone(),
                    consequence,
                    origin: setting.origin.clone(),
                })
            }
            Support::Supported
            | Support::NoOp(_)
            | Support::Unimplemented(_)
            | Support::Enterprise(_)
            | Support::Rejected(_)
            | Support::Deprecated
            | Support::Ignored => {}
        }
    }
    if rejected.is_empty() { Ok(warnings) } else { Err(ConfigError::Rejected(rejected)) }
}

/// Returns `true` if the value differs from the key's default or, if there is no default, if the
/// value enables something.
fn differs_from_default(setting: &Setting) -> bool {
    match default_value(setting.key) {
        Some(default) if setting.key.kind == Kind::Duration => {
            as_duration(&setting.value) != as_duration(&default)
        }
        Some(default) => setting.value != default,
        None => is_set(&setting.value),
    }
}

/// Returns `true` if the value counts as set: `true`, any number, or a non-empty string, list or
/// object.
fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(on) => *on,
        Value::Number(_) => true,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
    }
}

fn default_value(key: &Key) -> Option<Value> {
    if key.default.is_empty() { None } else { value::from_text(key.kind, key.default).ok() }
}

fn as_duration(value: &Value) -> Option<GoDuration> {
    value.as_str()?.parse().ok()
}
