//! The files and the systemd unit of a sidecar that `consul connect install` sets up.

use std::collections::BTreeSet;

use model::Secret;
use model::join::{SIDECARS_DIRECTORY, sidecar_directory};

use super::directory::Directory;
use super::layout::Host;
use super::systemd::Unit;
use crate::report::Failure;

/// Directory of the token and environment files of `consul-sidecar@.service`.
pub(super) const MANUAL_DIRECTORY: &str = "/etc/consul-sidecar";
/// The file that the agent keeps current when it rotates the service's token.
const TOKEN: &str = "token";
/// The file with the arguments of `consul connect proxy`, which `consul-proxy@.service` reads.
const ARGUMENTS: &str = "arguments";

pub(crate) struct InstalledSidecar {
    host: Host,
    /// The name of the directory and of the unit's instance.
    name: String,
}

impl InstalledSidecar {
    pub(crate) fn new(host: &Host, service: &str) -> Self {
        Self { host: host.clone(), name: sidecar_directory(service) }
    }

    /// Lists the services that have an installed sidecar, or a token for [`Self::manual_unit`].
    pub(crate) fn services(host: &Host) -> BTreeSet<String> {
        let mut names = host.data.subdirectory(SIDECARS_DIRECTORY).names();
        if host.uses_systemd() {
            let files = manual_directory().names();
            names.extend(files.iter().filter_map(|it| it.strip_suffix(".token")).map(String::from));
        }
        names.iter().map(|name| name.replace('.', "/")).collect()
    }

    fn parent(&self) -> Directory {
        self.host.data.subdirectory(SIDECARS_DIRECTORY)
    }

    fn directory(&self) -> Directory {
        self.parent().subdirectory(&self.name)
    }

    pub(crate) fn path(&self) -> String {
        self.directory().path().display().to_string()
    }

    pub(crate) fn token_path(&self) -> String {
        format!("{}/{TOKEN}", self.path())
    }

    pub(crate) fn exists(&self) -> bool {
        self.directory().path().exists()
    }

    pub(crate) fn token(&self) -> Result<Option<Secret<String>>, Failure> {
        Ok(parse_token(self.directory().read(TOKEN)?))
    }

    /// Returns the token that an operator has copied for [`Self::manual_unit`].
    pub(crate) fn manual_token(&self) -> Result<Option<Secret<String>>, Failure> {
        if !self.host.uses_systemd() {
            return Ok(None);
        }
        Ok(parse_token(manual_directory().read(&format!("{}.token", self.name))?))
    }

    pub(crate) fn remove_manual_token(&self) -> Result<(), Failure> {
        manual_directory().remove(&format!("{}.token", self.name))
    }

    /// Returns the installed value of a flag of `consul connect proxy`.
    pub(crate) fn argument(&self, flag: &str) -> Result<Option<String>, Failure> {
        let arguments = self.directory().read(ARGUMENTS)?.unwrap_or_default();
        let prefix = format!("-{flag}=");
        Ok(arguments.split(' ').find_map(|word| word.strip_prefix(&prefix)).map(str::to_owned))
    }

    pub(crate) fn has(
        &self,
        token: Option<&Secret<String>>,
        arguments: &str,
    ) -> Result<bool, Failure> {
        let saved = self.directory().read(ARGUMENTS)?;
        Ok(self.token()?.as_ref() == token && saved.as_deref() == Some(arguments))
    }

    pub(crate) fn write(
        &self,
        token: Option<&Secret<String>>,
        arguments: &str,
    ) -> Result<(), Failure> {
        let directory = self.directory();
        // The unit's user is allocated at each start, so it cannot own the files. Only the parent
        // directory, which the unit's mount bypasses, keeps the other users out.
        let write = |name: &str, text: &str| {
            if self.host.uses_systemd() {
                self.parent().set_mode(0o700)?;
                directory.set_mode(0o755)?;
                directory.replace_with_mode(name, text, 0o644)
            } else {
                directory.replace(name, text)
            }
        };
        match token {
            Some(token) => write(TOKEN, token.expose())?,
            None => directory.remove(TOKEN)?,
        }
        write(ARGUMENTS, arguments)
    }

    pub(crate) fn remove(&self) -> Result<(), Failure> {
        self.parent().remove(&self.name)
    }

    pub(crate) fn unit(&self) -> Unit {
        Unit::new(&format!("consul-proxy@{}.service", self.name))
    }

    /// Returns the unit with which an operator runs the same sidecar by hand.
    pub(crate) fn manual_unit(&self) -> Unit {
        Unit::new(&format!("consul-sidecar@{}.service", self.name))
    }
}

fn manual_directory() -> Directory {
    Directory::new(MANUAL_DIRECTORY.into(), None)
}

fn parse_token(text: Option<String>) -> Option<Secret<String>> {
    text.map(|text| text.trim().to_owned()).filter(|token| !token.is_empty()).map(Secret::new)
}
