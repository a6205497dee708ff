//! `log_level`, `log_json`, `log_file` and syslog.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use crate::error::ConfigError;
use crate::read::{duration, is_enabled};
use crate::settings::Settings;
use crate::warning::Warning;

/// Rotation interval used when `log_rotate_duration` is unset or zero.
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(86_400);

/// Log file mode: writable by the agent's user, readable by its group.
const LOG_FILE_MODE: u32 = 0o640;

/// Logging configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogConfig {
    /// `log_level`: minimum level to log; INFO by default, DEBUG in dev mode.
    pub level: LogLevel,
    /// `log_json`: writes JSON lines instead of text.
    pub json: bool,
    /// `log_file`, written in addition to standard output.
    pub file: Option<LogFile>,
    /// The code of `syslog_facility`, if `enable_syslog` is set.
    pub syslog_facility: Option<u8>,
}

/// A log file and its rotation policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFile {
    /// Path of the active log file. If the configured path ends with a slash, `consul.log` is
    /// appended.
    pub path: PathBuf,
    /// `log_rotate_duration`: age at which the file is rotated; 24 h by default.
    pub max_age: Duration,
    /// `log_rotate_bytes`: size at which the file is rotated.
    pub max_bytes: Option<u64>,
    /// `log_rotate_max_files`: number of rotated files to keep; `None` keeps all.
    pub max_files: Option<usize>,
    /// Unix permission bits.
    pub mode: u32,
}

/// A log level. The five levels are the same as in Consul.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    Trace,
    Debug,
    Info,
    Warn,
    /// Errors only; configured as `error` or `err`.
    Error,
}

impl LogConfig {
    pub(super) fn build(
        settings: &Settings,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        Ok(Self {
            syslog_facility: is_enabled(settings, "enable_syslog")
                .then(|| read_facility(settings, warnings)),
            level: settings.text_or_empty("log_level").parse()?,
            json: is_enabled(settings, "log_json"),
            file: settings
                .text("log_file")
                .filter(|path| !path.is_empty())
                .map(|path| LogFile::build(settings, path))
                .transpose()?,
        })
    }
}

/// Returns the facility's code from RFC 3164. An unknown name is only a warning, because earlier
/// releases accepted it and an upgraded agent must still start.
fn read_facility(settings: &Settings, warnings: &mut Vec<Warning>) -> u8 {
    const SYSTEM: &str = "KERN USER MAIL DAEMON AUTH SYSLOG LPR NEWS UUCP CRON AUTHPRIV FTP";
    const LOCAL0: u8 = 16;
    let key = "syslog_facility";
    let name = settings.text_or_empty(key).to_ascii_uppercase();
    if let Some((_, code)) = SYSTEM.split(' ').zip(0..).find(|(known, _)| *known == name) {
        return code;
    }
    if let Some(Ok(number @ 0..=7)) = name.strip_prefix("LOCAL").map(str::parse::<u8>) {
        return LOCAL0 + number;
    }
    warnings.extend(settings.get(key).map(|setting| Warning::ValueIgnored {
        key,
        reason: "is not a facility such as DAEMON or LOCAL7; using LOCAL0".to_owned(),
        origin: setting.origin.clone(),
    }));
    LOCAL0
}

impl LogFile {
    fn build(settings: &Settings, path: &str) -> Result<Self, ConfigError> {
        let path = if path.ends_with('/') { format!("{path}consul.log") } else { path.to_owned() };
        let bytes = settings.int("log_rotate_bytes").and_then(|bytes| u64::try_from(bytes).ok());
        Ok(Self {
            path: path.into(),
            max_age: match duration(settings, "log_rotate_duration")? {
                Duration::ZERO => DEFAULT_MAX_AGE,
                age => age,
            },
            max_bytes: bytes.filter(|bytes| *bytes > 0),
            // Zero keeps all rotated files; a negative number keeps none.
            max_files: settings
                .int("log_rotate_max_files")
                .filter(|files| *files != 0)
                .map(|files| usize::try_from(files).unwrap_or_default()),
            mode: LOG_FILE_MODE,
        })
    }
}

/// Parses a log level name, ignoring case.
impl FromStr for LogLevel {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        match text.to_ascii_lowercase().as_str() {
            "trace" => Ok(Self::Trace),
            "debug" => Ok(Self::Debug),
            "info" => Ok(Self::Info),
            "warn" => Ok(Self::Warn),
            "err" | "error" => Ok(Self::Error),
            _ => Err(ConfigError::LogLevel(text.to_owned())),
        }
    }
}
