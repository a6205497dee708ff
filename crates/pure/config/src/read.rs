//! Typed accessors for individual settings, with Consul's error messages.

use std::time::Duration;

use ipnet::IpNet;
use syntax::duration::GoDuration;

use crate::error::ConfigError;
use crate::key::Kind;
use crate::network;
use crate::setting::Origin;
use crate::settings::Settings;

pub(crate) fn networks(settings: &Settings, key: &'static str) -> Result<Vec<IpNet>, ConfigError> {
    let parse = |text: &str| {
        network::parse(text.trim()).ok_or_else(|| ConfigError::InvalidChoice {
            key,
            value: text.to_owned(),
            choices: "a list of networks such as \"10.0.0.0/8\"",
        })
    };
    settings.strings(key).into_iter().map(parse).collect()
}

/// Reads a non-negative duration; zero if unset.
pub(crate) fn duration(settings: &Settings, key: &'static str) -> Result<Duration, ConfigError> {
    let Some(setting) = settings.get(key) else { return Ok(Duration::ZERO) };
    parse_duration(key, setting.value.as_str().unwrap_or_default(), &setting.origin)
}

/// Reads a duration of at least `minimum`. `minimum_text` is the minimum as printed in the error.
pub(crate) fn duration_at_least(
    settings: &Settings,
    key: &'static str,
    minimum: Duration,
    minimum_text: &'static str,
) -> Result<Duration, ConfigError> {
    let parsed = duration(settings, key)?;
    if parsed < minimum {
        let text = settings.text(key).unwrap_or_default().to_owned();
        return Err(ConfigError::DurationTooShort {
            key: key.to_owned(),
            text,
            minimum: minimum_text,
        });
    }
    Ok(parsed)
}

/// Parses `text` as a non-negative duration for `key`.
pub(crate) fn parse_duration(
    key: &str,
    text: &str,
    origin: &Origin,
) -> Result<Duration, ConfigError> {
    let parsed: GoDuration =
        text.parse().map_err(|cause: syntax::duration::DurationError| ConfigError::Duration {
            key: key.to_owned(),
            text: text.to_owned(),
            cause: cause.to_string(),
            origin: origin.clone(),
        })?;
    parsed.to_std().ok_or_else(|| ConfigError::DurationTooShort {
        key: key.to_owned(),
        text: text.to_owned(),
        minimum: "0s",
    })
}

/// Reads a non-negative integer; zero if unset.
pub(crate) fn non_negative_int<T: TryFrom<i64> + Default>(
    settings: &Settings,
    key: &'static str,
) -> Result<T, ConfigError> {
    match settings.int(key) {
        None => Ok(T::default()),
        Some(value) if value < 0 => Err(ConfigError::Negative { key, value }),
        Some(value) => T::try_from(value).map_err(|_| ConfigError::TooLarge { key, value }),
    }
}

/// Reads a port; `None` if it is unset, zero or negative.
pub(crate) fn port(settings: &Settings, key: &'static str) -> Result<Option<u16>, ConfigError> {
    match settings.int(key) {
        Some(port) if port > 0 => {
            u16::try_from(port).map(Some).map_err(|_| ConfigError::Port { key, port })
        }
        Some(_) | None => Ok(None),
    }
}

/// Reads a boolean; `false` if unset.
pub(crate) fn is_enabled(settings: &Settings, key: &str) -> bool {
    settings.bool(key).unwrap_or(false)
}

/// Validates every duration and port. As in Consul, this includes keys that have no effect.
pub(crate) fn check_durations_and_ports(settings: &Settings) -> Result<(), ConfigError> {
    for setting in settings.iter() {
        match setting.key.kind {
            Kind::Duration => {
                if let Some(text) = setting.value.as_str() {
                    parse_duration(&setting.path, text, &setting.origin)?;
                }
            }
            Kind::Port => {
                port(settings, setting.key.path)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks that a name is non-empty and contains only lowercase letters, digits, `-` and `_`.
pub(crate) fn check_name(field: &'static str, value: &str) -> Result<(), ConfigError> {
    if value.is_empty() {
        return Err(ConfigError::Empty(field));
    }
    let is_valid_char =
        |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_');
    if value.chars().all(is_valid_char) {
        Ok(())
    } else {
        Err(ConfigError::Name { field, value: value.to_owned() })
    }
}

/// Checks that a value is a lowercase DNS label.
pub(crate) fn check_label(field: &'static str, value: &str) -> Result<(), ConfigError> {
    let is_valid_char = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let has_edge_dash = value.starts_with('-') || value.ends_with('-');
    if (1..=63).contains(&value.len()) && value.chars().all(is_valid_char) && !has_edge_dash {
        Ok(())
    } else {
        Err(ConfigError::Label { field, value: value.to_owned() })
    }
}
