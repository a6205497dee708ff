//! `backup`: the schedule on which a server saves snapshots.

use std::path::PathBuf;
use std::time::Duration;

use model::Secret;

use crate::error::ConfigError;
use crate::read::duration_at_least;
use crate::settings::Settings;

const DEFAULT_RETAIN_DAYS: i64 = 7;
/// The keys that have no effect without `backup.directory`.
const DEPENDENT_KEYS: [&str; 4] =
    ["backup.command", "backup.interval", "backup.retain", "backup.retain_days"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    pub directory: PathBuf,
    pub interval: Duration,
    /// Number of backups to keep; at least 1.
    pub retain: usize,
    /// Number of earlier days whose last backup is kept in addition.
    pub retain_days: usize,
    /// The shell command that copies a backup elsewhere. It may contain credentials.
    pub command: Option<Secret<String>>,
}

impl BackupConfig {
    /// Returns `None` if backups are disabled.
    pub(super) fn build(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        let interval =
            duration_at_least(settings, "backup.interval", Duration::from_secs(1), "1s")?;
        let count = settings.int("backup.retain").unwrap_or(0);
        let Ok(retain @ 1..) = usize::try_from(count) else {
            let value = count.to_string();
            return Err(ConfigError::InvalidChoice {
                key: "backup.retain",
                value,
                choices: "at least 1",
            });
        };
        // An operator who has chosen the number of files has sized the disk for that number.
        let default = if settings.is_explicit("backup.retain") { 0 } else { DEFAULT_RETAIN_DAYS };
        let days = settings.int("backup.retain_days").unwrap_or(default);
        let retain_days = usize::try_from(days).map_err(|_| ConfigError::InvalidChoice {
            key: "backup.retain_days",
            value: days.to_string(),
            choices: "at least 0",
        })?;
        let command = settings.text("backup.command").map(|text| Secret::new(text.to_owned()));
        // Reject a schedule without `backup.directory`, because it would silently save nothing. An
        // explicitly empty directory is accepted: it disables the backups of an earlier file.
        let has_schedule = DEPENDENT_KEYS.iter().any(|key| settings.is_explicit(key));
        if has_schedule && !settings.is_explicit("backup.directory") {
            return Err(ConfigError::Empty("backup.directory"));
        }
        let directory = settings.text("backup.directory");
        Ok(directory.map(|path| Self {
            directory: path.into(),
            interval,
            retain,
            retain_days,
            command,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::parse_args;
    use crate::merge::assemble;

    fn build(block: &str) -> Result<Option<BackupConfig>, String> {
        let hcl = format!("backup {{ {block} }}");
        let args = parse_args(&["-hcl", hcl.as_str()]).unwrap();
        BackupConfig::build(&assemble(&args, &[]).unwrap().0).map_err(|error| error.to_string())
    }

    #[test]
    fn directory_enables_backups() {
        let interval = Duration::from_secs(3_600);
        let hourly = BackupConfig {
            directory: "/b".into(),
            interval,
            retain: 24,
            retain_days: 7,
            command: None,
        };
        assert_eq!(build(r#"directory = "/b""#), Ok(Some(hourly)));
        assert_eq!(build(""), Ok(None));
        assert_eq!(build(r#"directory = "" retain = 3"#), Ok(None));
    }

    #[test]
    fn chosen_number_of_files_is_not_raised_by_default() {
        let days = |block: &str| build(&format!(r#"directory = "/b" {block}"#)).unwrap().unwrap();
        assert_eq!(days("retain = 3").retain_days, 0);
        assert_eq!(days("retain = 3 retain_days = 30").retain_days, 30);
    }

    #[test]
    fn rejects_schedules_that_keep_no_backup() {
        for (block, key) in [
            (r#"directory = "/b" retain = 0"#, "backup.retain"),
            (r#"directory = "/b" retain = -1"#, "backup.retain"),
            (r#"directory = "/b" interval = "0s""#, "backup.interval"),
            (r#"directory = "/b" retain_days = -1"#, "backup.retain_days"),
            (r#"interval = "1h""#, "backup.directory"),
            (r#"command = "true""#, "backup.directory"),
        ] {
            assert!(build(block).unwrap_err().starts_with(key), "{block}");
        }
    }
}
