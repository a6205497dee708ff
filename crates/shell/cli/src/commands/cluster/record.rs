//! The record of a host's set-up, from which a repeated command continues.

use std::fmt::Display;
use std::net::IpAddr;

use model::Secret;
use model::join::{HostToken, JoinRole, TokenPurpose};
use serde::{Deserialize, Serialize};

use crate::host::{Directory, Host};
use crate::report::Failure;

pub(super) const RECORD_FILE: &str = "cluster-setup.json";

/// The contents of [`RECORD_FILE`]. It holds secrets, so it has no `Debug`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Record {
    /// The secret that identifies a join request whose response has not been saved yet. A repeated
    /// command sends it again, so that the servers recognize the retry.
    pub(super) attempt: Option<String>,
    /// The agent's properties that later runs must not change. They are saved together with
    /// `pending`, and until then a run may use any flags.
    pub(super) identity: Option<Identity>,
    /// Files that may not have been written yet.
    pub(super) pending: Vec<(SetupFile, String)>,
    /// Expected number of servers, or 0 if this host does not know it.
    pub(super) servers: u32,
    pub(super) services: Vec<String>,
    /// The value of `-gateway`.
    pub(super) gateway: String,
    /// The ID of the backup that `-restore` named, which a repeated `init` must not change.
    pub(super) backup: Option<String>,
    pub(super) acl_tokens: Vec<(TokenPurpose, String)>,
    /// The join tokens that `init` has created.
    pub(super) join_tokens: Vec<String>,
    pub(super) is_complete: bool,
}

impl Record {
    pub(super) fn acl_token(&self, purpose: &TokenPurpose) -> Option<Secret<String>> {
        let found = self.acl_tokens.iter().find(|(other, _)| other == purpose);
        found.map(|(_, secret)| Secret::new(secret.clone()))
    }

    pub(super) fn set_acl_tokens(&mut self, tokens: &[HostToken]) {
        let entry = |token: &HostToken| (token.purpose.clone(), token.secret_id.expose().clone());
        self.acl_tokens = tokens.iter().map(entry).collect();
    }
}

/// The properties of an agent that a repeated command cannot change.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Identity {
    pub(super) datacenter: String,
    pub(super) node: String,
    pub(super) address: IpAddr,
    pub(super) role: JoinRole,
    /// `None` on the host that created the cluster.
    pub(super) joined_with: Option<UsedToken>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct UsedToken {
    pub(super) id: String,
    /// The pin of the agent CA, in hexadecimal.
    pub(super) ca_pin: String,
}

/// A generated file. The record names files by this enum and not by path, because the agent's user
/// can edit the record and could otherwise make root write to any path.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum SetupFile {
    BootstrapToken,
    Ca,
    CaKey,
    Certificate,
    Secrets,
    Settings,
}

impl SetupFile {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::BootstrapToken => model::agent_ca::BOOTSTRAP_TOKEN_FILE,
            Self::Ca => model::agent_ca::CA_FILE,
            Self::CaKey => model::agent_ca::CA_KEY_FILE,
            Self::Certificate => model::agent_ca::SERVER_FILE,
            Self::Secrets => "cluster-secrets.hcl",
            Self::Settings => "cluster.hcl",
        }
    }

    pub(super) fn directory(self, host: &Host) -> Directory {
        match self {
            Self::Secrets | Self::Settings => host.config.clone(),
            _ => host.data.subdirectory(model::agent_ca::DIRECTORY),
        }
    }

    pub(super) fn path(self, host: &Host) -> String {
        self.directory(host).path().join(self.name()).display().to_string()
    }

    pub(super) const fn mode(self) -> u32 {
        if matches!(self, Self::Ca | Self::Settings) { 0o644 } else { 0o600 }
    }
}

/// The ways in which a repeated command contradicts the record.
#[derive(Default)]
pub(super) struct Differences(Vec<String>);

impl Differences {
    /// Compares one value. An empty `given` is an omitted flag, which keeps the saved value.
    pub(super) fn compare(&mut self, name: &str, saved: impl Display, given: &str) {
        match saved.to_string() {
            saved if given.is_empty() || saved == given => {}
            saved if saved.is_empty() => self.0.push(format!("no {name} (not {given})")),
            saved => self.0.push(format!("{name} {saved} (not {given})")),
        }
    }

    pub(super) fn require_none(self, remedy: &str) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Ok(());
        }
        let differences = self.0.join(", ");
        Err(Failure::new(format!(
            "This host was set up with {differences}, and nothing was changed; {remedy}"
        )))
    }
}
