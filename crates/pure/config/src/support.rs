//! Handling of unsupported settings: warns about keys without effect and rejects unenforceable
//! security settings.

use serde_json::Value;
use syntax::duration::GoDuration;

use crate::error::{ConfigError, Refusal};
use crate::key::{Key, Kind, Support};
use crate::setting::Setting;
use crate::settings::Settings;
use crate::value;
use crate::warning::Warning;

/// Returns a warning for each explicitly set key that has no effect, or an error listing all
/// unenforceable security settings.
pub(crate) fn check(settings: &Settings) -> Result<Vec<Warning>, ConfigError> {
    let mut warnings = Vec::new();
    let mut refusals = Vec::new();
    for setting in settings.iter().filter(|setting| setting.origin.is_typed()) {
        match setting.key.support {
            Support::Later(capability) if differs(setting) => warnings.push(Warning::NotYet {
                key: setting.path.clone(),
                capability,
                origin: setting.origin.clone(),
            }),
            Support::Enterprise(key) if asks(&setting.value) => {
                let warning = Warning::Enterprise { key };
                if !warnings.contains(&warning) {
                    warnings.push(warning);
                }
            }
            Support::Refused(unprotected) if asks(&setting.value) => refusals.push(Refusal {
                key: setting.path.clone(),
                unprotected,
                origin: setting.origin.clone(),
            }),
            Support::Now
            | Support::Idle(_)
            | Support::Later(_)
            | Support::Enterprise(_)
            | Support::Refused(_)
            | Support::Deprecated
            | Support::Ignored => {}
        }
    }
    if refusals.is_empty() { Ok(warnings) } else { Err(ConfigError::Refused(refusals)) }
}

/// Returns `true` if the value differs from the default behavior.
fn differs(setting: &Setting) -> bool {
    match default_of(setting.key) {
        Some(default) if setting.key.kind == Kind::Duration => {
            duration_of(&setting.value) != duration_of(&default)
        }
        Some(default) => setting.value != default,
        None => asks(&setting.value),
    }
}

/// Returns `true` if the value enables something: `true`, any number, or a non-empty string, list
/// or object.
fn asks(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(on) => *on,
        Value::Number(_) => true,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => !members.is_empty(),
    }
}

fn default_of(key: &Key) -> Option<Value> {
    if key.default.is_empty() { None } else { value::from_text(key.kind, key.default).ok() }
}

fn duration_of(value: &Value) -> Option<GoDuration> {
    value.as_str()?.parse().ok()
}
