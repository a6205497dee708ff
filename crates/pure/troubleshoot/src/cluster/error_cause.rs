//! The causes of an agent's errors. Agents report an error only as text, which is classified here,
//! once. A phrase that is not a constant comes from rustls, the operating system or Consul's API.

use model::error_phrase as phrase;

use crate::clock::DateError;

/// The side whose certificate failed verification in a TLS handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RejectedCertificate {
    Own,
    Server,
}

/// The reason that an agent could not join the gossip pool, or got no certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinCause {
    OtherGossipKey,
    OneSidedGossipKey,
    NameInUse,
    IdInUse,
    WrongDatacenter,
    MissingPermission,
    UnknownToken,
    AutoEncryptDisabled,
    Handshake,
}

/// Part of the error when the remote side rejects the TLS handshake, for example because it cannot
/// verify this side's certificate.
const ALERT_RECEIVED: &str = "received fatal alert";
const INVALID_CERTIFICATE: &str = "invalid peer certificate";

/// The remedies for a failed RPC connection to a server. The first match applies, so specific
/// phrases come before general ones.
const CONNECTION_REMEDIES: [(&str, &str); 9] = [
    (
        "not valid for name",
        "The server's certificate lacks the name server.DATACENTER.consul. Create one with consul \
         tls cert create -server -dc DATACENTER, and run consul reload on the server.",
    ),
    (
        INVALID_CERTIFICATE,
        "The agent does not trust the server's certificate. Its tls.internal_rpc.ca_file must hold \
         the CA that signed it.",
    ),
    (
        ALERT_RECEIVED,
        "The server rejects the agent's certificate. It must be valid, and signed by a CA in the \
         server's tls.internal_rpc.ca_file.",
    ),
    (
        phrase::REQUIRES_TLS,
        "The servers require TLS. Set verify_outgoing, ca_file, cert_file and key_file in the \
         agent's tls.internal_rpc, or use auto_encrypt.",
    ),
    ("TLS", "The TLS handshake fails. Make the tls.internal_rpc settings of both agents agree."),
    (
        phrase::OTHER_CLUSTER,
        "The agent follows another cluster. If that one is gone for good, run consul join on the \
         agent with the address of a server.",
    ),
    (phrase::NO_CLUSTER, "The servers have not formed a cluster. Run consul doctor on one."),
    (phrase::NOT_ADMITTED, "The server is not admitted. Run consul doctor on the leader."),
    ("Too many open files", "The agent is out of file descriptors. Raise its limit."),
];
const JOIN_CAUSES: [(&str, JoinCause); 10] = [
    (phrase::UNKNOWN_GOSSIP_KEY, JoinCause::OtherGossipKey),
    (phrase::NO_LOCAL_GOSSIP_KEY, JoinCause::OneSidedGossipKey),
    (phrase::NO_REMOTE_GOSSIP_KEY, JoinCause::OneSidedGossipKey),
    (phrase::NODE_NAME_IN_USE, JoinCause::NameInUse),
    (phrase::NODE_ID_IN_USE, JoinCause::IdInUse),
    (phrase::WRONG_DATACENTER, JoinCause::WrongDatacenter),
    ("Permission denied", JoinCause::MissingPermission),
    ("ACL not found", JoinCause::UnknownToken),
    (phrase::AUTO_ENCRYPT_SETTING, JoinCause::AutoEncryptDisabled),
    (phrase::HANDSHAKE_FAILED, JoinCause::Handshake),
];
/// Lowercase phrases which show that a connection reached no server.
const NETWORK_ERRORS: [&str; 5] =
    ["refused", "no response", "timed out", "unreachable", "no route"];

fn classify<T: Copy>(error: &str, causes: &[(&str, T)]) -> Option<T> {
    causes.iter().find(|(phrase, _)| error.contains(phrase)).map(|(_, cause)| *cause)
}

/// Returns `true` if the connection reached no server.
pub(super) fn is_network_error(error: &str) -> bool {
    let error = error.to_lowercase();
    NETWORK_ERRORS.iter().any(|phrase| error.contains(phrase))
}

impl RejectedCertificate {
    pub(super) fn of(error: &str) -> Option<Self> {
        classify(error, &[(ALERT_RECEIVED, Self::Own), (INVALID_CERTIFICATE, Self::Server)])
    }
}

/// Returns the remedy for a failed RPC connection to a server, if the error shows the cause.
pub(super) fn known_remedy(error: &str) -> Option<&'static str> {
    Some(match DateError::of(error) {
        Some(DateError::NotYetValid) => {
            "The agent's clock is behind, so the server's certificate is not valid yet. \
             Synchronize the clock with NTP."
        }
        Some(DateError::Expired) => {
            "The agent's clock is ahead, or the server's certificate has expired. If date -u is \
             right on the agent, renew that certificate."
        }
        Some(DateError::Rejected) => {
            "A clock is wrong, or the agent's certificate has expired. If date -u is right on both \
             hosts, replace the certificate, and run consul reload."
        }
        None => classify(error, &CONNECTION_REMEDIES)?,
    })
}

/// Returns the remedy for an error of the operating system about the data directory.
pub(super) fn write_remedy(error: &str) -> &'static str {
    const FREE: &str =
        "Free space on the file system of its data_dir; writes resume by themselves.";
    const ALLOW: &str = "Let the agent's user write there: check the owner, the mode and lsattr.";
    const MOUNT: &str =
        "Mount its file system read-write. dmesg shows whether the disk has failed.";
    let remedies = [
        ("No space left", FREE),
        ("quota exceeded", FREE),
        ("File too large", FREE),
        ("Read-only", MOUNT),
        ("Permission denied", ALLOW),
        ("not permitted", ALLOW),
    ];
    classify(error, &remedies).unwrap_or("Repair the disk, and restart the agent.")
}

/// Returns `true` if a server completed the handshake, but is not known to be of this cluster.
pub(super) fn is_untrusted(error: &str) -> bool {
    [phrase::NO_CLUSTER, phrase::NOT_ADMITTED].iter().any(|phrase| error.contains(phrase))
}

/// Returns `true` if a host responded that nothing listens on the port.
pub(super) fn is_refused(error: &str) -> bool {
    error.contains("refused")
}

impl JoinCause {
    pub(super) fn of(error: &str) -> Option<Self> {
        classify(error, &JOIN_CAUSES)
    }

    /// Describes the cause without naming a node, an address or a token.
    pub(super) const fn describe(self) -> &'static str {
        match self {
            Self::OtherGossipKey => "it has another gossip key",
            Self::OneSidedGossipKey => "only one side has a gossip key",
            Self::NameInUse => "its node name is in use; set another node_name",
            Self::IdInUse => {
                "its node ID is in use; if its data directory is a copy, delete node-id there"
            }
            Self::WrongDatacenter => {
                "it names another datacenter; correct datacenter or retry_join"
            }
            Self::MissingPermission => {
                "its agent token lacks node:write on its node in this datacenter and partition; if \
                 it sets partition, create that partition, and create the token with -partition"
            }
            Self::UnknownToken => {
                "its agent token does not exist; set a valid one as acl.tokens.agent"
            }
            Self::AutoEncryptDisabled => "the servers do not set auto_encrypt.allow_tls",
            Self::Handshake => "the TLS handshake fails; compare the tls.internal_rpc settings",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_the_errors_of_released_agents() {
        for (error, cause) in [
            ("No installed keys could decrypt the message", JoinCause::OtherGossipKey),
            (
                "Remote state is encrypted and encryption is not configured",
                JoinCause::OneSidedGossipKey,
            ),
            (
                "Encryption is configured but remote state is not encrypted",
                JoinCause::OneSidedGossipKey,
            ),
            ("node name \"c1\" is in use at 10.0.0.4:8301", JoinCause::NameInUse),
            ("node ID 7 is in use by \"c1\" at 10.0.0.4", JoinCause::IdInUse),
            ("Member 's1' part of wrong datacenter 'dc2'", JoinCause::WrongDatacenter),
            ("set auto_encrypt.allow_tls on the servers", JoinCause::AutoEncryptDisabled),
            ("TLS handshake failed: received fatal alert: UnknownCA", JoinCause::Handshake),
        ] {
            assert_eq!(JoinCause::of(error), Some(cause), "{error}");
        }
        for (error, remedy) in [
            ("the server requires TLS with an agent certificate", "The servers require TLS"),
            ("it belongs to another cluster than this agent", "follows another cluster"),
            ("it has not joined a cluster yet", "have not formed a cluster"),
            ("it is not admitted to this cluster", "is not admitted"),
            ("received fatal alert: CertificateExpired", "the agent's certificate has expired"),
            ("invalid peer certificate: certificate not valid yet: ...", "clock is behind"),
        ] {
            assert!(known_remedy(error).unwrap().contains(remedy), "{error}");
        }
    }
}
