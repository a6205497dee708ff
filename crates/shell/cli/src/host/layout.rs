//! The choice of the agent's directories, and of the way in which it runs.

use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use super::account::Account;
use super::directory::Directory;
use super::systemd;
use crate::environment::Environment;
use crate::report::Failure;

#[derive(Clone, Debug)]
pub(crate) struct Host {
    /// The agent's `-config-dir`.
    pub(crate) config: Directory,
    /// The agent's `data_dir`.
    pub(crate) data: Directory,
    /// The logs of child processes, or `None` under systemd.
    pub(super) logs: Option<Directory>,
    /// The user ID under which the agent runs.
    pub(super) agent_uid: u32,
}

impl Host {
    /// Chooses the layout, and creates nothing. `foreground` ignores the packaged service.
    pub(crate) fn detect(environment: &Environment, foreground: bool) -> Result<Self, Failure> {
        if !foreground && systemd::has_packaged_units() {
            return Self::packaged();
        }
        let config = xdg_directory(environment, "XDG_CONFIG_HOME", ".config")?;
        Ok(Self {
            config: config.subdirectory("consul.d"),
            data: xdg_directory(environment, "XDG_DATA_HOME", ".local/share")?,
            logs: Some(xdg_directory(environment, "XDG_STATE_HOME", ".local/state")?),
            agent_uid: geteuid().as_raw(),
        })
    }

    /// Returns the layouts that this user can use, the package's first.
    pub(crate) fn layouts(environment: &Environment) -> Vec<Self> {
        let packaged = systemd::has_packaged_units().then(Self::packaged);
        packaged.into_iter().chain([Self::detect(environment, true)]).flatten().collect()
    }

    fn packaged() -> Result<Self, Failure> {
        if !geteuid().is_root() {
            return Err(Failure::new(
                "Changing the systemd services needs root; repeat the command with sudo, or add \
                 -foreground to run as this user",
            ));
        }
        let owner = Account::find("consul").ok_or_else(|| {
            Failure::new(
                "consul.service runs as the user consul, which does not exist; create it with \
                 `useradd --system --user-group consul`, or add -foreground",
            )
        })?;
        Ok(Self {
            agent_uid: owner.uid,
            config: Directory::new("/etc/consul.d".into(), Some(owner.clone())),
            data: Directory::new("/opt/consul".into(), Some(owner)),
            logs: None,
        })
    }

    pub(crate) const fn uses_systemd(&self) -> bool {
        self.logs.is_none()
    }

    /// Returns the command that shows the agent's log.
    pub(crate) fn log_command(&self) -> String {
        match &self.logs {
            Some(logs) => format!("tail {}", logs.path().join("agent.log").display()),
            None => "sudo journalctl -u consul".to_owned(),
        }
    }
}

/// Returns `consul` in an XDG base directory. As the specification requires, a relative path in
/// `variable` is ignored.
pub(super) fn xdg_directory(
    environment: &Environment,
    variable: &str,
    default: &str,
) -> Result<Directory, Failure> {
    let absolute = |name| environment.variable(name).map(Path::new).filter(|it| it.is_absolute());
    let base = absolute(variable).map(PathBuf::from);
    let base = base.or_else(|| Some(absolute("HOME")?.join(default))).ok_or_else(|| {
        Failure::new("HOME is not an absolute path; set it to a directory for Consul's files")
    })?;
    Ok(Directory::new(base.join("consul"), None))
}
