//! `backup`: the schedule on which a server saves snapshots.

use std::path::PathBuf;
use std::time::Duration;

use crate::error::ConfigError;
use crate::read::duration_at_least;
use crate::settings::Settings;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    pub directory: PathBuf,
    pub interval: Duration,
    /// Number of backups to keep; at least 1.
    pub retain: usize,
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
        // Reject a schedule without `backup.directory`, because it would silently save nothing. An
        // explicitly empty directory is accepted: it disables the backups of an earlier file.
        let has_schedule =
            settings.is_explicit("backup.interval") || settings.is_explicit("backup.retain");
        if has_schedule && !settings.is_explicit("backup.directory") {
            return Err(ConfigError::Empty("backup.directory"));
        }
        let directory = settings.text("backup.directory");
        Ok(directory.map(|path| Self { directory: path.into(), interval, retain }))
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
        let hourly = BackupConfig { directory: "/b".into(), interval, retain: 24 };
        assert_eq!(build(r#"directory = "/b""#), Ok(Some(hourly)));
        assert_eq!(build(""), Ok(None));
        assert_eq!(build(r#"directory = "" retain = 3"#), Ok(None));
    }

    #[test]
    fn rejects_schedules_that_keep_no_backup() {
        for (block, key) in [
            (r#"directory = "/b" retain = 0"#, "backup.retain"),
            (r#"directory = "/b" retain = -1"#, "backup.retain"),
            (r#"directory = "/b" interval = "0s""#, "backup.interval"),
            (r#"interval = "1h""#, "backup.directory"),
        ] {
            assert!(build(block).unwrap_err().starts_with(key), "{block}");
        }
    }
}
