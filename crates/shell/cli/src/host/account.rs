//! User accounts of the operating system.

use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::geteuid;

use crate::environment::Environment;

#[derive(Clone, Debug)]
pub(super) struct Account {
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) home: PathBuf,
}

impl Account {
    /// Looks up a name or a user ID. `getent` also knows the accounts of a directory service, which
    /// a statically linked binary cannot query.
    pub(super) fn find(user: &str) -> Option<Self> {
        let output = Command::new("getent").args(["passwd", "--", user]).output().ok()?;
        let line = String::from_utf8_lossy(&output.stdout);
        let fields: Vec<&str> = line.split(':').collect();
        let [_, _, uid, gid, _, home, _] = fields.as_slice() else { return None };
        Some(Self { uid: uid.parse().ok()?, gid: gid.parse().ok()?, home: PathBuf::from(home) })
    }

    /// Returns the user who became root with `sudo`. Returns `None` if `XDG_CONFIG_HOME` or a
    /// custom `HOME` is set, because that variable then selects the directory for saved tokens.
    pub(super) fn behind_sudo(environment: &Environment) -> Option<Self> {
        if !geteuid().is_root() || environment.variable("XDG_CONFIG_HOME").is_some() {
            return None;
        }
        let user = Self::find(environment.variable("SUDO_UID")?)?;
        let home = Path::new(environment.variable("HOME")?);
        let is_default_home = home == user.home || home == Self::find("0")?.home;
        (user.uid != 0 && is_default_home && user.home.is_dir()).then_some(user)
    }
}
