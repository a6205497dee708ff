//! Replaces setting values that Consul or an earlier Proconsul release accepts but this one cannot
//! use, so that the agent starts with a warning instead of failing.

use std::{net::IpAddr, time::Duration};

use serde_json::Value;
use syntax::duration::GoDuration;

use crate::read::{duration, is_enabled};
use crate::setting::Setting;
use crate::settings::Settings;
use crate::source::Source;
use crate::warning::Warning;

/// Replaces each unusable value in `settings`, and returns a warning for it.
pub(crate) fn apply(settings: &mut Settings) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut replace = |settings: &mut Settings, key: &'static str, value: Value, reason: String| {
        let Some(origin) = settings.get(key).map(|setting| setting.origin.clone()) else { return };
        warnings.push(Warning::ValueIgnored { key, reason, origin });
        settings.replace(key, value);
    };
    for default in Source::defaults(settings.is_dev()).settings {
        if let Some(minimum) = settings.get(&default.path).and_then(violated_minimum) {
            let reason = format!("must be at least {minimum}; using {}", default.value);
            replace(settings, default.key.path, default.value, reason);
        }
    }

    for key in ["auto_encrypt.ip_san", "auto_config.ip_sans"] {
        let (valid, invalid): (Vec<&str>, Vec<&str>) =
            settings.strings(key).into_iter().partition(|text| text.parse::<IpAddr>().is_ok());
        if !invalid.is_empty() {
            let reason = format!("takes only IP addresses; ignoring {invalid:?}");
            let valid = Value::from(valid);
            replace(settings, key, valid, reason);
        }
    }

    let key = "advertise_reconnect_timeout";
    if is_enabled(settings, "server") && duration(settings, key).is_ok_and(|it| !it.is_zero()) {
        replace(settings, key, "0s".into(), "applies only to a client agent; ignoring it".into());
    }
    warnings
}

/// Returns the setting's minimum, if its value is below it.
fn violated_minimum(Setting { key, value, .. }: &Setting) -> Option<&'static str> {
    match key.path {
        "retry_max" | "limits.rpc_max_burst" => (value.as_i64()? < 0).then_some("0"),
        "gossip_lan.gossip_nodes" | "gossip_lan.suspicion_mult" | "gossip_lan.retransmit_mult" => {
            (value.as_i64()? < 1).then_some("1")
        }
        "gossip_lan.gossip_interval" | "gossip_lan.probe_interval" | "gossip_lan.probe_timeout" => {
            let span = value.as_str()?.parse::<GoDuration>().ok()?.to_std();
            span.is_none_or(|span| span < Duration::from_millis(1)).then_some("1ms")
        }
        _ => None,
    }
}
