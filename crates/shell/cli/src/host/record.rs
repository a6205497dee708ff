//! The record of a host's set-up, from which a repeated command continues.

use std::fmt::Display;
use std::net::IpAddr;

use model::Secret;
use model::join::{HostToken, JoinRole, TokenPurpose};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use syntax::shell::quoted;

use super::directory::Directory;
use super::layout::Host;
use crate::report::Failure;

pub(crate) const RECORD_FILE: &str = "cluster-setup.json";
/// The file whose lock lets only one command change the set-up at a time.
pub(crate) const LOCK_FILE: &str = ".cluster-setup.lock";

/// The contents of [`RECORD_FILE`]. It holds secrets, so it has no `Debug`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Record {
    /// The secret that identifies a join request whose response has not been saved yet. A repeated
    /// command sends it again, so that the servers recognize the retry.
    pub(crate) attempt: Option<String>,
    /// The agent's properties that later runs must not change. They are saved together with
    /// `pending`, and until then a run may use any flags.
    pub(crate) identity: Option<Identity>,
    /// Files that may not have been written yet.
    pub(crate) pending: Vec<(SetupFile, String)>,
    /// Expected number of servers, or 0 if this host does not know it.
    pub(crate) servers: u32,
    pub(crate) services: Vec<String>,
    /// The value of `-gateway`.
    pub(crate) gateway: String,
    /// The ID of the backup that `-restore` named, which a repeated `init` must not change.
    pub(crate) backup: Option<String>,
    pub(crate) acl_tokens: Vec<(TokenPurpose, String)>,
    /// The join tokens that `init` has created.
    pub(crate) join_tokens: Vec<String>,
    pub(crate) is_complete: bool,
    /// `true` once `cluster leave` knows that the cluster has removed the host.
    pub(crate) has_left: bool,
}

impl Record {
    /// Reads the record of a host, with the tokens that the agent has rotated since it was saved.
    pub(crate) fn load(host: &Host) -> Result<Option<Self>, Failure> {
        let Some(text) = host.data.read(RECORD_FILE)? else { return Ok(None) };
        // Discard the parser's error, because it could quote a secret from the record.
        let mut record: Self = serde_json::from_str(&text).map_err(|_| {
            Failure::new(format!(
                "{} is damaged; run `consul agent -config-dir {}` instead",
                host.data.path().join(RECORD_FILE).display(),
                quoted(&host.config.path().to_string_lossy()),
            ))
        })?;
        if !record.is_complete {
            return Ok(Some(record));
        }
        let persisted = host.data.read("acl-tokens.json")?.unwrap_or_default();
        let persisted: Value = serde_json::from_str(&persisted).unwrap_or_default();
        let gateway = host.data.subdirectory("gateway").read("token")?;
        for (purpose, secret) in &mut record.acl_tokens {
            let current = match purpose {
                TokenPurpose::Agent => persisted["agent"].as_str(),
                TokenPurpose::Dns => persisted["dns"].as_str(),
                TokenPurpose::Gateway => gateway.as_deref().map(str::trim),
                TokenPurpose::Service(_) => None,
            };
            if let Some(current) = current.filter(|current| !current.is_empty()) {
                current.clone_into(secret);
            }
        }
        Ok(Some(record))
    }

    pub(crate) fn save(&self, host: &Host) -> Result<(), Failure> {
        host.data.replace(RECORD_FILE, &format!("{:#}\n", json!(self)))
    }

    /// Deletes the token of an uninstalled service, which a repeated `join` would save again.
    pub(crate) fn forget_service(host: &Host, service: &str) -> Result<(), Failure> {
        let purpose = TokenPurpose::Service(service.into());
        let record = Self::load(host)?.filter(|record| record.acl_token(&purpose).is_some());
        let Some(mut record) = record else { return Ok(()) };
        record.acl_tokens.retain(|(other, _)| *other != purpose);
        record.services.retain(|other| other != service);
        record.save(host)
    }

    pub(crate) fn acl_token(&self, purpose: &TokenPurpose) -> Option<Secret<String>> {
        let found = self.acl_tokens.iter().find(|(other, _)| other == purpose);
        found.map(|(_, secret)| Secret::new(secret.clone()))
    }

    pub(crate) fn set_acl_tokens(&mut self, tokens: &[HostToken]) {
        let entry = |token: &HostToken| (token.purpose.clone(), token.secret_id.expose().clone());
        self.acl_tokens = tokens.iter().map(entry).collect();
    }
}

/// The properties of an agent. A repeated command can change only the address.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Identity {
    pub(crate) datacenter: String,
    pub(crate) node: String,
    pub(crate) address: IpAddr,
    pub(crate) role: JoinRole,
    /// `None` on the host that created the cluster.
    pub(crate) joined_with: Option<UsedToken>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct UsedToken {
    pub(crate) id: String,
    /// The pin of the agent CA, in hexadecimal.
    pub(crate) ca_pin: String,
}

/// A generated file. The record names files by this enum and not by path, because the agent's user
/// can edit the record and could otherwise make root write to any path.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SetupFile {
    BootstrapToken,
    Ca,
    CaKey,
    Certificate,
    Secrets,
    Settings,
}

impl SetupFile {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::BootstrapToken => model::agent_ca::BOOTSTRAP_TOKEN_FILE,
            Self::Ca => model::agent_ca::CA_FILE,
            Self::CaKey => model::agent_ca::CA_KEY_FILE,
            Self::Certificate => model::agent_ca::SERVER_FILE,
            Self::Secrets => "cluster-secrets.hcl",
            Self::Settings => "cluster.hcl",
        }
    }

    pub(crate) fn directory(self, host: &Host) -> Directory {
        match self {
            Self::Secrets | Self::Settings => host.config.clone(),
            _ => host.data.subdirectory(model::agent_ca::DIRECTORY),
        }
    }

    pub(crate) fn path(self, host: &Host) -> String {
        self.directory(host).path().join(self.name()).display().to_string()
    }

    pub(crate) const fn mode(self) -> u32 {
        if matches!(self, Self::Ca | Self::Settings) { 0o644 } else { 0o600 }
    }
}

/// The ways in which a repeated command contradicts the record.
#[derive(Default)]
pub(crate) struct Differences(Vec<String>);

impl Differences {
    /// Compares one value. An empty `given` is an omitted flag, which keeps the saved value.
    pub(crate) fn compare(&mut self, name: &str, saved: impl Display, given: &str) {
        match saved.to_string() {
            saved if given.is_empty() || saved == given => {}
            saved if saved.is_empty() => self.0.push(format!("no {name} (not {given})")),
            saved => self.0.push(format!("{name} {saved} (not {given})")),
        }
    }

    pub(crate) fn require_none(self, remedy: &str) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Ok(());
        }
        let differences = self.0.join(", ");
        Err(Failure::new(format!(
            "This host was set up with {differences}, and nothing was changed; {remedy}"
        )))
    }
}
