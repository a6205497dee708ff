//! The one remedy of a finding: what to do, in which cluster, on which host and with which token.

use crate::commands::{Command, Credential};

/// One sentence, or commands that a sentence may introduce. Without either, the table's applies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedy {
    /// Name of the peer that must act, or empty for the cluster that reports the finding.
    pub peer: String,
    /// The node on which to act, or empty if any will do or the reader may not know it.
    pub host: String,
    /// The finding's own sentence. Show [`super::Finding::advice`], which knows the table's.
    pub text: String,
    pub(super) commands: Vec<String>,
    pub(crate) credential: Credential,
}

impl Remedy {
    /// Returns the command lines, in the order in which to run them.
    pub fn commands(&self) -> &[String] {
        &self.commands
    }

    /// Adds the next step.
    pub fn push(&mut self, command: Command<'_>) {
        let needed = command.credential();
        self.credential =
            if self.commands.is_empty() { needed } else { self.credential.max(needed) };
        self.commands.push(command.to_string());
    }

    /// Replaces the commands with lines that were formatted elsewhere and arrived as facts.
    pub fn set_received(&mut self, lines: Vec<String>, credential: Credential) {
        self.commands = lines;
        self.credential = credential;
    }

    pub fn clear_commands(&mut self) {
        self.set_received(Vec::new(), Credential::Unknown);
    }

    /// Names the host and the cluster, as in `on web-1 in peer east`.
    pub fn place(&self) -> String {
        let cluster = match self.peer.as_str() {
            "" => "in this cluster".to_owned(),
            peer => format!("in peer {peer}"),
        };
        match (self.host.as_str(), self.credential) {
            ("", Credential::Host | Credential::OperatorOnHost) => {
                format!("on the affected node {cluster}")
            }
            ("", _) => cluster,
            (host, _) => format!("on {host} {cluster}"),
        }
    }

    /// Returns the line that precedes the commands, if there are any.
    pub fn instruction(&self) -> Option<String> {
        let token = match self.credential {
            Credential::AnyHost | Credential::Unknown => "",
            Credential::Host => {
                " (with ACLs: its saved token, which may need sudo, or -token-file)"
            }
            Credential::Operator if self.host.is_empty() => {
                " (with ACLs: an operator's token, or `sudo consul cluster login` on a server)"
            }
            Credential::Operator | Credential::OperatorOnHost => {
                " (with ACLs: an operator's token in CONSUL_HTTP_TOKEN)"
            }
        };
        (!self.commands.is_empty()).then(|| format!("Run {}{token}:", self.place()))
    }
}
