//! Peering tokens, encoded as base64 of a JSON object.

use base64::{DecodeError, Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use syntax::decoder::{Fields, is_spelling_of};

use crate::{Secret, catalog::Locality, sanitize_name};

/// A decoded peering token. Only [`PeeringToken::encode`] serializes the secret.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PeeringToken {
    /// PEM roots that the dialer must trust. Empty in plaintext tokens from Consul 1.13.
    pub ca: Vec<String>,
    /// Operator-supplied addresses, which replace `server_addresses`.
    pub manual_server_addresses: Vec<String>,
    /// The acceptor's automatically discovered addresses.
    pub server_addresses: Vec<String>,
    /// TLS server name.
    pub server_name: String,
    /// ID of the peering in the acceptor's cluster.
    pub peer_id: String,
    /// Single-use establishment secret, which the dialer exchanges for a stream secret.
    pub establishment_secret: Secret<String>,
    /// The acceptor's partition and datacenter. Absent in tokens from Consul 1.13.
    pub remote: Option<TokenRemoteInfo>,
    /// `true` if the acceptor's mesh gateways accept tunnels from an outbound-only cluster.
    pub tunnels: bool,
}

/// The acceptor's partition, datacenter and locality.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TokenRemoteInfo {
    /// The acceptor's partition. Empty if the acceptor runs Consul Community Edition.
    #[serde(default)]
    pub partition: String,
    #[serde(default)]
    pub datacenter: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Locality>,
}

/// An invalid peering token. Messages never include the secret or the encoded token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The input has the prefix of a peering token but is not valid base64.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: the token is truncated or corrupted; copy the whole token again"
    )]
    Base64(usize),
    /// The input is truncated.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: unexpected end of input; copy the whole token again"
    )]
    Truncated(usize),
    /// The input is enclosed in quotes, typically copied from a shell command or web page.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: the token is in quotes; remove them"
    )]
    Quoted(usize),
    /// The input looks like a file name, such as `token.txt` or `/tmp/token`.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: this looks like a file name; to read the token from the file, prefix the name with @"
    )]
    FileName(usize),
    /// The input is not a token at all, for example a placeholder copied from documentation.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: this is not a peering token; generate one with `consul peering generate-token` in the other cluster"
    )]
    NotAToken(usize),
    /// The input looks like a JWT.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: this looks like a JWT, not a peering token; generate one with `consul peering generate-token`"
    )]
    Jwt(usize),
    /// The decoded content is not valid token JSON.
    #[error("failed to decode token: invalid JSON: {0}; copy the whole token again")]
    Json(String),
    #[error("peering token server addresses value is empty")]
    MissingAddresses,
    /// An address without a host or a port.
    #[error("{} is not a valid peering server address", sanitize_name(.0))]
    Address(String),
    /// The token has CA roots but no TLS server name.
    #[error("peering token server name value is empty")]
    MissingServerName,
    #[error("peering token peer ID value is empty")]
    MissingPeerId,
}

impl PeeringToken {
    /// Encodes the token as one line of padded base64.
    pub fn encode(&self) -> String {
        let list = |items: &[String]| {
            if items.is_empty() { Value::Null } else { Value::from(items.to_vec()) }
        };
        let remote = self.remote.clone().unwrap_or_default();
        let mut json = serde_json::json!({
            "CA": list(&self.ca),
            "ManualServerAddresses": list(&self.manual_server_addresses),
            "ServerAddresses": list(&self.server_addresses),
            "ServerName": self.server_name,
            "PeerID": self.peer_id,
            "EstablishmentSecret": self.establishment_secret.expose(),
            "Remote": {"Partition": remote.partition, "Datacenter": remote.datacenter, "Locality": remote.locality},
        });
        if self.tunnels {
            json["Tunnels"] = true.into();
        }
        STANDARD.encode(json.to_string())
    }

    /// Decodes a token without validating it. Keys are case-insensitive, and unknown keys are
    /// ignored. Line breaks, surrounding whitespace and surrounding double quotes are stripped,
    /// because users copy tokens by hand, often out of JSON.
    pub fn decode(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let unquoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
        let text = unquoted.unwrap_or(text).chars();
        let text: String = text.filter(|c| !matches!(c, '\r' | '\n')).collect();
        let bytes = STANDARD.decode(&text).map_err(|error| classify_decode_error(&text, &error))?;
        let value: Value = serde_json::from_slice(&bytes)
            .map_err(|error| TokenError::Json(describe_json_error(&error)))?;
        Self::read(&value)
    }

    fn read(value: &Value) -> Result<Self, TokenError> {
        let has_remote = value
            .as_object()
            .is_some_and(|map| map.keys().any(|key| is_spelling_of(key, "Remote")));
        let mut problems = Vec::new();
        let mut fields = Fields::new("", value, &mut problems);
        let strings = |list: Vec<crate::Str>| list.iter().map(ToString::to_string).collect();
        let token = Self {
            ca: strings(fields.strings("CA")),
            manual_server_addresses: strings(fields.strings("ManualServerAddresses")),
            server_addresses: strings(fields.strings("ServerAddresses")),
            server_name: fields.text("ServerName").to_string(),
            peer_id: fields.text("PeerID").to_string(),
            establishment_secret: Secret::new(fields.text("EstablishmentSecret").to_string()),
            tunnels: fields.flag("Tunnels").unwrap_or_default(),
            remote: has_remote.then(|| {
                fields
                    .nested("Remote", |remote| {
                        let locality = remote.nested("Locality", Locality::read);
                        TokenRemoteInfo {
                            partition: remote.text("Partition").to_string(),
                            datacenter: remote.text("Datacenter").to_string(),
                            locality: locality
                                .and_then(|it| Locality::checked(&it.region, &it.zone)),
                        }
                    })
                    .unwrap_or_default()
            }),
        };
        let type_error =
            problems.iter().find(|p| !matches!(p, syntax::decoder::Problem::UnknownKey { .. }));
        match type_error {
            Some(problem) => Err(TokenError::Json(problem.to_string())),
            None => Ok(token),
        }
    }

    /// Returns the addresses to dial, in order.
    pub fn dial_addresses(&self) -> &[String] {
        if self.manual_server_addresses.is_empty() {
            &self.server_addresses
        } else {
            &self.manual_server_addresses
        }
    }

    /// Checks that a dialer can use the token. The checks run in the same order as in Consul. The
    /// CA certificates are not checked here but in the `pki` crate.
    pub fn validate(&self) -> Result<(), TokenError> {
        if self.server_addresses.is_empty() && self.manual_server_addresses.is_empty() {
            return Err(TokenError::MissingAddresses);
        }
        for address in self.manual_server_addresses.iter().chain(&self.server_addresses) {
            if !is_server_address(address) {
                return Err(TokenError::Address(address.chars().take(255).collect()));
            }
        }
        if self.server_name.is_empty() && !self.ca.is_empty() {
            return Err(TokenError::MissingServerName);
        }
        if self.peer_id.is_empty() {
            return Err(TokenError::MissingPeerId);
        }
        Ok(())
    }
}

/// Returns `true` if `address` has a host and a non-zero port.
///
/// Real clusters send IPv6 addresses without brackets, so this splits at the last colon
/// (peering/T-17 in `tests/inventory/peering.md`).
pub fn is_server_address(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

/// Classifies input that is not valid base64, to give a helpful error.
fn classify_decode_error(text: &str, error: &DecodeError) -> TokenError {
    let (offset, is_truncated) = match error {
        DecodeError::InvalidByte(offset, _) => (*offset, false),
        DecodeError::InvalidLastSymbol(offset, _) => (*offset, true),
        DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => (text.len(), true),
    };
    let extension = text.rsplit_once('.').map_or("", |(_, extension)| extension);
    let is_file_name = (1..6).contains(&extension.len())
        || ["/", "~", "./", "../"].iter().any(|prefix| text.starts_with(prefix));
    // Tokens and JWTs both start with the base64 of `{"`, but a JWT has three parts.
    match text.starts_with("eyJ") {
        true if text.split('.').count() == 3 => TokenError::Jwt(offset),
        true if is_truncated => TokenError::Truncated(offset),
        true => TokenError::Base64(offset),
        false if text.starts_with(['"', '\'', '“', '”', '„', '‘', '’']) => {
            TokenError::Quoted(offset)
        }
        // Input of 256 bytes or more, or with a space, is unlikely to be a file name.
        false if is_file_name && text.len() < 256 && !text.contains(' ') => {
            TokenError::FileName(offset)
        }
        false => TokenError::NotAToken(offset),
    }
}

/// Describes the position of a JSON error without quoting the content.
fn describe_json_error(error: &serde_json::Error) -> String {
    if error.is_eof() {
        "unexpected end of input".to_owned()
    } else {
        format!("syntax error at line {} column {}", error.line(), error.column())
    }
}

#[cfg(test)]
#[path = "token/tests.rs"]
mod tests;
