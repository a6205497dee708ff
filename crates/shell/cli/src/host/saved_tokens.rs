//! The ACL tokens that the set-up saves for the invoking user.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use model::{Secret, Timestamp};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::account::Account;
use super::directory::Directory;
use super::layout::{Host, xdg_directory};
use super::systemd::has_packaged_units;
use crate::environment::Environment;
use crate::report::Failure;

const MANAGEMENT: &str = "management.token";
const AGENT: &str = "agent.json";
const LOGIN: &str = "login.token";
const LOGIN_AGENT: &str = "login.json";
const ADDRESS_PREFIX: &str = "at-";
/// The address at which a management token is used if it was copied here without [`AGENT`].
const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8500);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// The agent for which a management token was saved.
#[derive(Serialize, Deserialize)]
struct LocalAgent {
    address: SocketAddr,
    uid: u32,
    /// The expiry of the token of a login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires: Option<Timestamp>,
}

impl LocalAgent {
    fn has_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= wall_clock())
    }

    /// Returns `true` if `address` is this agent's, and only the agent's user listens there.
    ///
    /// While the agent is stopped, any local user could open its port and receive the token.
    fn is_at(&self, address: SocketAddr) -> bool {
        if self.address != address || !address.ip().is_loopback() {
            return false;
        }
        let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(std::fs::read_to_string);
        let sockets: String = tables.into_iter().flatten().collect();
        is_only_listener(&sockets, address.port(), self.uid)
    }
}

/// Returns `true` if `address` is on loopback, and only the user of `host`'s agent listens there.
pub(crate) fn is_agent_at(host: &Host, address: SocketAddr) -> bool {
    LocalAgent { address, uid: host.agent_uid, expires: None }.is_at(address)
}

/// Like [`is_agent_at`], for any set-up of this host. The owner of this user's set-up counts too,
/// because root in a container shares the home directory of the agent's user.
pub(crate) fn is_set_up_agent_at(environment: &Environment, address: SocketAddr) -> bool {
    let own = Host::detect(environment, true).ok();
    let owner = own.and_then(|host| Some(host.config.path().metadata().ok()?.uid()));
    let mut users = agent_users(environment).into_iter().chain(owner);
    users.any(|uid| LocalAgent { address, uid, expires: None }.is_at(address))
}

pub(crate) fn wall_clock() -> Timestamp {
    let nanos = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos();
    Timestamp(i64::try_from(nanos).unwrap_or(i64::MAX))
}

/// Returns the IDs of the users for which the set-up has configured an agent on this host.
pub(crate) fn agent_users(environment: &Environment) -> Vec<u32> {
    let has_secrets = |config: &Path| config.join("cluster-secrets.hcl").try_exists();
    // If this user may not read the packaged directory, assume that the host is set up.
    let is_packaged =
        has_packaged_units() && has_secrets(Path::new("/etc/consul.d")).unwrap_or(true);
    let packaged = is_packaged.then(|| Account::find("consul")).flatten().map(|it| it.uid);
    let own = Host::detect(environment, true).ok();
    let own = own.filter(|host| has_secrets(&host.config.path()).unwrap_or(false));
    packaged.into_iter().chain(own.map(|host| host.agent_uid)).collect()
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

    /// Returns the separate directory for the tokens that were created at `address`, which is not
    /// this host's agent.
    pub(crate) fn for_address(&self, address: &str) -> Self {
        let name = format!("{ADDRESS_PREFIX}{}", utf8_percent_encode(address, ESCAPED));
        Self { directory: self.directory.subdirectory(&name) }
    }

    /// Lists the names of the directories of [`Self::for_address`].
    fn address_directories(&self) -> Vec<String> {
        let mut names = self.directory.names();
        names.retain(|name| name.starts_with(ADDRESS_PREFIX));
        names
    }

    /// Returns the services that have a token of another address.
    pub(crate) fn services_at_other_addresses(&self) -> Vec<String> {
        let open = |name: &String| Self { directory: self.directory.subdirectory(name) };
        self.address_directories().iter().flat_map(|name| open(name).services()).collect()
    }

    /// Deletes the tokens of all services, also those of other addresses.
    pub(crate) fn remove_services(&self) -> Result<(), Failure> {
        self.services().iter().try_for_each(|service| self.remove_service(service))?;
        self.address_directories().iter().try_for_each(|name| self.directory.remove(name))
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
        let agent = json!(LocalAgent { address, uid: host.agent_uid, expires: None });
        self.directory.replace(AGENT, &agent.to_string())
    }

    pub(crate) fn login_path(&self) -> PathBuf {
        self.directory.path().join(LOGIN)
    }

    /// Saves the token of `cluster login`, replacing an earlier one.
    pub(crate) fn save_login(
        &self,
        token: &Secret<String>,
        host: &Host,
        address: SocketAddr,
        expires: Timestamp,
    ) -> Result<(), Failure> {
        self.directory.replace(LOGIN, &format!("{}\n", token.expose()))?;
        let agent = json!(LocalAgent { address, uid: host.agent_uid, expires: Some(expires) });
        self.directory.replace(LOGIN_AGENT, &agent.to_string())
    }

    pub(crate) fn remove_login(&self) -> Result<(), Failure> {
        self.directory.remove(LOGIN)?;
        self.directory.remove(LOGIN_AGENT)
    }

    /// Returns the token for the local agent at `address`: that of a current login, which a user
    /// makes when the other is lost or deleted, or else the management token.
    pub(crate) fn token_for(
        &self,
        address: SocketAddr,
        environment: &Environment,
    ) -> Option<Secret<String>> {
        if self.agent(LOGIN_AGENT).is_some_and(|it| !it.has_expired() && it.is_at(address))
            && let Ok(Some(token)) = self.read(LOGIN)
        {
            return Some(token);
        }
        let token = self.management().ok()??;
        let is_local = match self.agent(AGENT) {
            Some(agent) => agent.is_at(address),
            None => agent_users(environment).into_iter().any(|uid| {
                LocalAgent { address: DEFAULT_ADDRESS, uid, expires: None }.is_at(address)
            }),
        };
        is_local.then_some(token)
    }

    /// Names each saved management token, with the reason why a request may have gone without it.
    pub(super) fn explain_unused(&self) -> Vec<String> {
        let files = [(LOGIN, LOGIN_AGENT), (MANAGEMENT, AGENT)];
        let explain = |(file, agent): (&str, &str)| {
            let path = self.directory.path().join(file);
            let reason = match (self.directory.read(file), self.agent(agent)) {
                (Ok(None), _) => return None,
                (Err(failure), _) => failure.to_string(),
                (Ok(Some(text)), _) if text.trim().is_empty() => "it is empty".to_owned(),
                (_, Some(agent)) if agent.has_expired() => "it has expired".to_owned(),
                (_, agent) => format!(
                    "it is used only without token flags and variables, and only while this \
                     host's agent listens at {}",
                    agent.map_or(DEFAULT_ADDRESS, |it| it.address)
                ),
            };
            Some(format!("{} was ignored: {reason}.", path.display()))
        };
        files.into_iter().filter_map(explain).collect()
    }

    fn agent(&self, name: &str) -> Option<LocalAgent> {
        serde_json::from_str(&self.directory.read(name).ok()??).ok()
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

    /// Returns the token of a wanted service, if this host's agent listens at `address`.
    pub(crate) fn any_service(
        &self,
        address: SocketAddr,
        environment: &Environment,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Option<Secret<String>> {
        let is_agent = |uid| LocalAgent { address, uid, expires: None }.is_at(address);
        let mut wanted = self.services().into_iter().filter(|service| is_wanted(service));
        let token = wanted.find_map(|service| self.service(&service).ok()?);
        token.filter(|_| agent_users(environment).into_iter().any(is_agent))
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
