//! The ACL tokens that the set-up saves for the invoking user.

use std::net::SocketAddr;
use std::path::PathBuf;

use model::Secret;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::account::Account;
use super::directory::Directory;
use super::layout::{Host, xdg_directory};
use crate::environment::Environment;
use crate::report::Failure;

const MANAGEMENT: &str = "management.token";
const AGENT: &str = "agent.json";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// The agent for which the management token was saved.
#[derive(Serialize, Deserialize)]
struct LocalAgent {
    address: SocketAddr,
    uid: u32,
}

/// A directory with one private file for each token, in the format of `-token-file`.
#[derive(Clone, Debug)]
pub(crate) struct SavedTokens {
    directory: Directory,
}

impl SavedTokens {
    /// Chooses the directory, and creates nothing. Under `sudo` it belongs to the user who ran
    /// `sudo`, so that later commands work with and without it.
    pub(crate) fn locate(environment: &Environment) -> Result<Self, Failure> {
        let parent = match Account::behind_sudo(environment) {
            Some(user) => {
                let home = Directory::new(user.home.clone(), Some(user));
                home.subdirectory(".config").subdirectory("consul")
            }
            None => xdg_directory(environment, "XDG_CONFIG_HOME", ".config")?,
        };
        Ok(Self { directory: parent.subdirectory("tokens") })
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.directory.path()
    }

    pub(crate) fn management_path(&self) -> PathBuf {
        self.directory.path().join(MANAGEMENT)
    }

    pub(crate) fn management(&self) -> Result<Option<Secret<String>>, Failure> {
        self.read(MANAGEMENT)
    }

    /// Saves the token for the agent of `host`, whose HTTP API is at `address`. Fails if another
    /// token is saved, because that may be the only copy.
    pub(crate) fn save_management(
        &self,
        token: &Secret<String>,
        host: &Host,
        address: SocketAddr,
    ) -> Result<(), Failure> {
        self.directory.create(MANAGEMENT, &format!("{}\n", token.expose()), 0o600)?;
        let agent = json!(LocalAgent { address, uid: host.agent_uid });
        self.directory.replace(AGENT, &agent.to_string())
    }

    /// Returns the management token if it was saved for `address`, and only the agent's user
    /// listens there.
    ///
    /// While the agent is stopped, any local user could open its port and receive the token.
    pub(crate) fn management_for(&self, address: SocketAddr) -> Option<Secret<String>> {
        let agent: LocalAgent = serde_json::from_str(&self.directory.read(AGENT).ok()??).ok()?;
        if agent.address != address || !address.ip().is_loopback() {
            return None;
        }
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(std::fs::read_to_string);
        let sockets: String = tables.into_iter().flatten().collect();
        self.management().ok()?.filter(|_| is_only_listener(&sockets, address.port(), agent.uid))
    }

    pub(crate) fn service_path(&self, service: &str) -> PathBuf {
        self.directory.path().join(service_file(service))
    }

    pub(crate) fn service(&self, service: &str) -> Result<Option<Secret<String>>, Failure> {
        self.read(&service_file(service))
    }

    /// Returns the services that have a token, sorted by name.
    pub(crate) fn services(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.directory.path()).into_iter().flatten().flatten();
        let names = files.filter_map(|file| {
            let file = file.file_name();
            let name = file.to_str()?.strip_prefix("service-")?.strip_suffix(".token")?;
            Some(percent_decode_str(name).decode_utf8_lossy().into_owned())
        });
        let mut names: Vec<_> = names.collect();
        names.sort();
        names
    }

    /// Saves a service's token, replacing an earlier one. Unlike the management token, a service's
    /// token is safe to overwrite, because an operator can read or recreate it.
    pub(crate) fn save_service(
        &self,
        service: &str,
        token: &Secret<String>,
    ) -> Result<(), Failure> {
        self.directory.replace(&service_file(service), &format!("{}\n", token.expose()))
    }

    pub(crate) fn remove_service(&self, service: &str) -> Result<(), Failure> {
        self.directory.remove(&service_file(service))
    }

    fn read(&self, name: &str) -> Result<Option<Secret<String>>, Failure> {
        let remedy = ". To keep the tokens elsewhere, set XDG_CONFIG_HOME (after `sudo`, if any)";
        let text = self.directory.read(name).map_err(|failure| failure.append(remedy))?;
        let token = text.map(|text| text.trim().to_owned());
        Ok(token.filter(|token| !token.is_empty()).map(Secret::new))
    }
}

fn service_file(service: &str) -> String {
    format!("service-{}.token", utf8_percent_encode(service, ESCAPED))
}

/// Returns `true` if `uid` and no other user listens on `port`, by the text of `/proc/net/tcp`.
pub(super) fn is_only_listener(sockets: &str, port: u16, uid: u32) -> bool {
    const LISTEN: &str = "0A";
    let suffix = format!(":{port:04X}");
    let owners = sockets.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let &[_, local, _, LISTEN, _, _, _, owner, ..] = fields.as_slice() else { return None };
        local.ends_with(&suffix).then_some(owner)
    });
    let mut owners = owners.peekable();
    owners.peek().is_some() && owners.all(|owner| owner.parse() == Ok(uid))
}

#[cfg(test)]
mod tests {
    use super::is_only_listener;

    #[test]
    fn distrusts_a_port_that_another_user_or_no_user_listens_on() {
        let row =
            |state, uid| format!("0: 0100007F:2134 00000000:0000 {state} 0:0 0:0 0 {uid} 0\n");
        assert!(is_only_listener(&(row("0A", 999) + &row("06", 0)), 8500, 999));
        assert!(!is_only_listener(&(row("0A", 999) + &row("0A", 1000)), 8500, 999));
        assert!(!is_only_listener(&row("0A", 999), 8501, 999));
        assert!(!is_only_listener(&row("01", 999), 8500, 999));
    }
}
