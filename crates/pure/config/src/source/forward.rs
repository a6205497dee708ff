//! Maps deprecated keys to their replacements, and appends single definitions to their lists.

use serde_json::Value;

use super::Source;
use crate::key::Support;
use crate::keys;
use crate::setting::Setting;
use crate::warning::Warning;

/// Rewrites settings to their canonical keys, with a warning for each deprecated key.
///
/// If a source sets both the old and the new key, the new key takes precedence, except that lists
/// are concatenated.
pub(super) fn canonicalize(settings: Vec<Setting>) -> Source {
    let (forwarded, mut current): (Vec<Setting>, Vec<Setting>) =
        settings.into_iter().partition(|setting| !setting.key.forwards_to.is_empty());
    let mut warnings: Vec<Warning> = current
        .iter()
        .filter(|setting| setting.key.support == Support::Ignored)
        .map(|setting| Warning::ObsoleteKey { key: setting.key.path })
        .collect();
    exempt_grpc_from_verify_incoming(&forwarded, &mut current);
    for setting in forwarded {
        let Some(key) = keys::find(setting.key.forwards_to) else { continue };
        if setting.key.support == Support::Deprecated {
            warnings.push(Warning::DeprecatedKey { old: setting.key.path, new: key.path });
        }
        let moved = Setting { key, path: key.path.to_owned(), ..setting };
        let index = current.iter().position(|other| other.path == key.path);
        match index.and_then(|index| current.get_mut(index)) {
            None => current.push(moved),
            Some(existing) => append_list(&mut existing.value, moved.value),
        }
    }
    Source { settings: current, warnings }
}

/// Sets `tls.grpc.verify_incoming` to `false` if the source uses the deprecated `verify_incoming`
/// and has no gRPC value of its own. The deprecated key predates client certificate verification on
/// gRPC, so gRPC must not inherit it through `tls.defaults`.
fn exempt_grpc_from_verify_incoming(forwarded: &[Setting], current: &mut Vec<Setting>) {
    let Some(key) = keys::find("tls.grpc.verify_incoming") else { return };
    let Some(legacy) = forwarded.iter().find(|setting| setting.key.path == "verify_incoming")
    else {
        return;
    };
    if current.iter().all(|setting| setting.key.path != key.path) {
        let path = key.path.to_owned();
        current.push(Setting {
            key,
            path,
            value: Value::Bool(false),
            origin: legacy.origin.clone(),
        });
    }
}

/// Appends `extra` if both values are lists; otherwise leaves `list` unchanged.
fn append_list(list: &mut Value, extra: Value) {
    if let (Value::Array(list), Value::Array(extra)) = (list, extra) {
        list.extend(extra);
    }
}
