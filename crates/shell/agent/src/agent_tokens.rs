//! Agent tokens, from the configuration or set through the API. Tokens set through the API override
//! the configured ones, and are persisted in the data directory if `acl.enable_token_persistence`
//! is set.

mod file;
mod former;
mod restored;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use config::{AgentTokenConfig as TokenConfig, AgentTokenKind};
use model::{
    Caller, Secret,
    join::{CurrentTokens, TokenPurpose},
};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

use self::former::FormerTokens;
use crate::{
    StartError,
    storage::{lost_files::SETUP_RECORD, small_file},
};

const TOKENS_FILE: &str = "acl-tokens.json";

/// The agent's ACL tokens. Clones share the same tokens.
#[derive(Clone, Debug)]
pub struct AgentTokens {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// File for tokens set through the API; `None` if persistence is disabled.
    file: Option<PathBuf>,
    tokens: RwLock<Tokens>,
    is_server: bool,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Tokens {
    configured: BTreeMap<AgentTokenKind, Secret<String>>,
    /// Tokens set through the API. An empty secret hides the configured token of the same kind.
    overrides: BTreeMap<AgentTokenKind, Secret<String>>,
    former: FormerTokens,
}

impl Tokens {
    fn get(&self, token: AgentTokenKind) -> Option<&Secret<String>> {
        let found = self.overrides.get(&token).or_else(|| self.configured.get(&token));
        found.filter(|secret| !secret.expose().is_empty())
    }
}

impl AgentTokens {
    /// Loads the configured and the persisted tokens.
    pub(crate) fn open(
        configured: &TokenConfig,
        data_dir: Option<&Path>,
        is_server: bool,
    ) -> Result<Self, StartError> {
        let file =
            data_dir.filter(|_| configured.persist).map(|directory| directory.join(TOKENS_FILE));
        let persisted = match &file {
            Some(path) => file::load(path)?,
            None => BTreeMap::new(),
        };
        let former = file.as_ref().map(|it| FormerTokens::load(&it.with_file_name(former::FILE)));
        let former = former.transpose()?.unwrap_or_default();
        let tokens =
            Tokens { configured: configured.secrets.clone(), overrides: persisted, former };
        tokens.warn_of_overrides();
        Ok(Self {
            shared: Arc::new(Shared {
                file,
                tokens: RwLock::new(tokens),
                is_server,
                changed: Notify::new(),
            }),
        })
    }

    /// Applies a reloaded configuration. Tokens set through the API survive only if persistence is
    /// enabled.
    pub(crate) fn reload(&self, configured: &TokenConfig) {
        let mut tokens = self.shared.tokens.write();
        tokens.configured.clone_from(&configured.secrets);
        if self.shared.file.is_none() {
            tokens.overrides.clear();
        }
        self.shared.changed.notify_one();
        tokens.warn_of_overrides();
    }

    /// Replaces the configured tokens, and keeps those that were set through the API.
    pub(crate) fn set_configured(&self, configured: &TokenConfig) {
        self.shared.tokens.write().configured.clone_from(&configured.secrets);
        self.shared.changed.notify_one();
    }

    /// Sets a token through the API. An empty secret clears it.
    ///
    /// # Errors
    /// Fails, without changing anything, if the token cannot be persisted.
    pub fn set(&self, token: AgentTokenKind, secret: Secret<String>) -> Result<(), StartError> {
        let mut tokens = self.shared.tokens.write();
        let mut set = tokens.overrides.clone();
        set.insert(token, secret);
        if let Some(path) = &self.shared.file {
            small_file::replace_secret(path, &file::encode(&set))?;
        }
        tokens.overrides = set;
        self.shared.changed.notify_one();
        Ok(())
    }

    /// Returns `true` if the agent token is that of a host from `cluster init` or `join`, and not
    /// one that an operator has set through the API. Blocks on file I/O.
    pub(crate) fn has_host_token(&self) -> bool {
        let tokens = self.tokens();
        let set = tokens.overrides.get(&AgentTokenKind::Agent);
        set.is_none_or(|secret| tokens.former.knows(&TokenPurpose::Agent, secret))
            && self.shared.file.as_ref().is_some_and(|it| it.with_file_name(SETUP_RECORD).exists())
    }

    /// Returns `true` if a token that is [set](Self::set) outlasts a restart.
    pub(crate) fn are_persisted(&self) -> bool {
        self.shared.file.is_some()
    }

    /// Saves the host's current tokens in place of their predecessors. Only one task may call this.
    pub(crate) fn follow_rotation(&self, current: &CurrentTokens) -> Result<(), StartError> {
        let Some(file) = &self.shared.file else { return Ok(()) };
        let former = self.tokens().former.updated(current);
        if former != self.tokens().former {
            former.save(&file.with_file_name(former::FILE))?;
            self.shared.tokens.write().former = former;
            self.shared.changed.notify_one();
        }
        // An image of this server may return without a readable log, which would name its tokens.
        if self.shared.is_server {
            self.record(current);
        }
        let kinds: Vec<AgentTokenKind> = {
            let tokens = self.tokens();
            tokens.configured.keys().chain(tokens.overrides.keys()).copied().collect()
        };
        // The recovery token is checked only by this agent, so it has no successor.
        for kind in kinds.into_iter().filter(|kind| *kind != AgentTokenKind::AgentRecovery) {
            let secret = self.tokens().get(kind).cloned();
            if let Some(successor) = secret.and_then(|secret| self.successor(&secret)) {
                self.set(kind, successor)?;
            }
        }
        Ok(())
    }

    /// Returns `true` if a rotation on this host has replaced `secret`.
    pub fn was_rotated(&self, secret: &Secret<String>) -> bool {
        self.successor(secret).is_some()
    }

    /// Returns the token that has replaced `secret` through rotations, if any.
    pub(crate) fn successor(&self, secret: &Secret<String>) -> Option<Secret<String>> {
        self.tokens().former.successor(secret).cloned()
    }

    /// Waits until a token may have changed. Only one task may call this.
    pub(crate) async fn changed(&self) {
        self.shared.changed.notified().await;
    }

    fn tokens(&self) -> RwLockReadGuard<'_, Tokens> {
        self.shared.tokens.read()
    }

    /// Returns the caller for a request that carries `request_token`. A request without a token
    /// uses the agent's default token.
    pub fn caller(&self, request_token: Option<Secret<String>>) -> Caller {
        let tokens = self.tokens();
        let is_recovery = |secret: &Secret<String>| {
            tokens
                .get(AgentTokenKind::AgentRecovery)
                .is_some_and(|token| token.constant_time_eq(secret))
        };
        match request_token {
            Some(secret) if is_recovery(&secret) => Caller::Recovery,
            Some(secret) => Caller::Client(Some(secret)),
            None => Caller::Client(tokens.get(AgentTokenKind::Default).cloned()),
        }
    }

    /// Returns the caller for requests that the agent makes with its agent token, or with the
    /// default token if no agent token is set. Unlike `Caller::Agent`, this caller is limited by
    /// that token's ACLs.
    pub(crate) fn agent_caller(&self) -> Caller {
        let tokens = self.tokens();
        let token =
            tokens.get(AgentTokenKind::Agent).or_else(|| tokens.get(AgentTokenKind::Default));
        Caller::Client(token.cloned())
    }

    /// Returns the caller for the agent's own work. A server needs no token for it.
    pub(crate) fn own_caller(&self) -> Caller {
        if self.shared.is_server { Caller::Agent } else { self.agent_caller() }
    }

    /// Returns the caller for a definition from a configuration file that has no token.
    pub(crate) fn file_registration_caller(&self) -> Caller {
        let tokens = self.tokens();
        let token = tokens.get(AgentTokenKind::FileRegistration);
        Caller::Client(token.or_else(|| tokens.get(AgentTokenKind::Default)).cloned())
    }

    /// Returns the caller with the token of this kind, if that token is set.
    pub(crate) fn caller_of(&self, kind: AgentTokenKind) -> Option<Caller> {
        self.tokens().get(kind).cloned().map(|secret| Caller::Client(Some(secret)))
    }

    pub(crate) fn has_dns_token(&self) -> bool {
        self.tokens().get(AgentTokenKind::Dns).is_some()
    }

    /// Returns the caller for DNS queries.
    pub fn dns_caller(&self) -> Caller {
        let tokens = self.tokens();
        let token = tokens.get(AgentTokenKind::Dns).or_else(|| tokens.get(AgentTokenKind::Default));
        Caller::Client(token.cloned())
    }
}

impl Tokens {
    fn warn_of_overrides(&self) {
        let is_hidden = |token: &&AgentTokenKind| {
            self.configured.get(*token).is_some_and(|it| self.former.successor(it).is_none())
        };
        for token in self.overrides.keys().filter(is_hidden) {
            let name = token.as_str();
            failures::notice!(
                warn,
                "\"{name}\" token present in both the configuration and persisted token store, using the persisted token"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(persist: bool, tokens: &[(AgentTokenKind, &str)]) -> TokenConfig {
        let to_secret = |text: &str| Secret::new(text.to_owned());
        let secrets = tokens.iter().map(|(token, text)| (*token, to_secret(text))).collect();
        TokenConfig { secrets, persist }
    }

    fn secret(caller: &Caller) -> Option<&str> {
        match caller {
            Caller::Client(secret) => secret.as_ref().map(|secret| secret.expose().as_str()),
            other => panic!("{other:?}"),
        }
    }

    /// Covers acl/A-30, acl/A-31 and acl/A-49 in `tests/inventory/acl.md`.
    #[test]
    fn falls_back_to_default_token() {
        let tokens = [(AgentTokenKind::Default, "d"), (AgentTokenKind::AgentRecovery, "r")];
        let token = AgentTokens::open(&configured(false, &tokens), None, true).unwrap();
        assert_eq!(secret(&token.caller(None)), Some("d"));
        assert_eq!(secret(&token.caller(Some(Secret::new("x".to_owned())))), Some("x"));
        assert_eq!(token.caller(Some(Secret::new("r".to_owned()))), Caller::Recovery);
        assert_eq!(secret(&token.dns_caller()), Some("d"));
        token.set(AgentTokenKind::Dns, Secret::new("n".to_owned())).unwrap();
        assert_eq!(secret(&token.dns_caller()), Some("n"));
        token.set(AgentTokenKind::Default, Secret::default()).unwrap();
        assert_eq!(secret(&token.caller(None)), None);
        token.reload(&configured(false, &tokens));
        assert_eq!(secret(&token.caller(None)), Some("d"));
    }

    #[test]
    fn persists_api_tokens_when_enabled() {
        let directory = tempfile::tempdir().unwrap();
        let open = |persist| {
            let configured = configured(persist, &[(AgentTokenKind::Default, "d")]);
            AgentTokens::open(&configured, Some(directory.path()), true).unwrap()
        };
        open(true).set(AgentTokenKind::Default, Secret::new("set".to_owned())).unwrap();
        assert_eq!(secret(&open(true).caller(None)), Some("set"));
        assert_eq!(secret(&open(false).caller(None)), Some("d"));
        let path = directory.path().join(TOKENS_FILE);
        assert!(std::fs::read_to_string(&path).unwrap().contains(r#""default":"set""#));
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        std::fs::write(&path, r#"{"agent_master":"r"}"#).unwrap();
        assert_eq!(open(true).caller(Some(Secret::new("r".to_owned()))), Caller::Recovery);
    }
}
