//! The peering token: base64 of one JSON object.

use base64::{DecodeError, Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use syntax::decoder::{Fields, is_spelling_of};

use crate::{Secret, shown};

/// A token's content. The secret is written only by [`PeeringToken::encode`].
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PeeringToken {
    /// PEM roots that the dialer must trust; empty in plaintext tokens of 1.13.
    pub ca: Vec<String>,
    /// Addresses that the operator gave; they replace the others.
    pub manual_server_addresses: Vec<String>,
    /// Addresses that the acceptor found itself.
    pub server_addresses: Vec<String>,
    /// TLS server name.
    pub server_name: String,
    /// The acceptor's UUID of the peering.
    pub peer_id: String,
    /// Good for one exchange.
    pub establishment_secret: Secret<String>,
    /// Where the acceptor lives; absent in tokens of 1.13.
    pub remote: Option<Remote>,
}

/// Where the acceptor lives.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Remote {
    /// Empty from community builds.
    #[serde(default)]
    pub partition: String,
    /// The acceptor's datacenter.
    #[serde(default)]
    pub datacenter: String,
}

/// Why a token is refused. No text repeats any part of the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It begins like a token and is damaged.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: the token is cut or changed; copy the whole token again"
    )]
    Base64(usize),
    /// The end is missing.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: it ends too early; copy the whole token again"
    )]
    Cut(usize),
    /// Quotes that belong to a shell's line or to a web page.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: the token is in quotes; leave them out"
    )]
    Quoted(usize),
    /// What looks like `token.txt` or `/tmp/token`.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: this looks like the name of a file; to read the token from it, write @ before the name"
    )]
    FileName(usize),
    /// A placeholder of some guide, or another text.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: this is no peering token; generate one with `consul peering generate-token` in the other cluster"
    )]
    Foreign(usize),
    /// The shape of a JSON Web Token.
    #[error(
        "failed to decode token: illegal base64 data at input byte {0}: this looks like a JWT, not a peering token; generate one with `consul peering generate-token`"
    )]
    Jwt(usize),
    /// Base64 of something that is not JSON.
    #[error("failed to decode token: not JSON inside: {0}; copy the whole token again")]
    Json(String),
    /// Nowhere to dial.
    #[error("peering token server addresses value is empty")]
    NoAddresses,
    /// An address without a host or a port.
    #[error("{} is not a valid peering server address", shown(.0))]
    Address(String),
    /// TLS without a name to check.
    #[error("peering token server name value is empty")]
    NoServerName,
    /// No peering to ask for.
    #[error("peering token peer ID value is empty")]
    NoPeerId,
}

impl PeeringToken {
    /// The token's text: one line of padded base64.
    pub fn encode(&self) -> String {
        let list = |items: &[String]| {
            if items.is_empty() { Value::Null } else { Value::from(items.to_vec()) }
        };
        let remote = self.remote.clone().unwrap_or_default();
        let json = serde_json::json!({
            "CA": list(&self.ca),
            "ManualServerAddresses": list(&self.manual_server_addresses),
            "ServerAddresses": list(&self.server_addresses),
            "ServerName": self.server_name,
            "PeerID": self.peer_id,
            "EstablishmentSecret": self.establishment_secret.expose(),
            "Remote": {"Partition": remote.partition, "Datacenter": remote.datacenter, "Locality": null},
        });
        STANDARD.encode(json.to_string())
    }

    /// Reads a token: keys in any case, unknown keys ignored, whitespace and a pair of double
    /// quotes around it ignored, since people copy tokens by hand, also out of JSON.
    ///
    /// # Errors
    /// What the text is instead: any error but those of [`Self::validate`].
    pub fn decode(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let unquoted = text.strip_prefix('"').and_then(|text| text.strip_suffix('"'));
        let text = unquoted.unwrap_or(text).chars();
        let text: String = text.filter(|c| !matches!(c, '\r' | '\n')).collect();
        let bytes = STANDARD.decode(&text).map_err(|error| instead(&text, &error))?;
        let value: Value =
            serde_json::from_slice(&bytes).map_err(|error| TokenError::Json(place(&error)))?;
        Self::read(&value)
    }

    fn read(value: &Value) -> Result<Self, TokenError> {
        let has_remote = value
            .as_object()
            .is_some_and(|map| map.keys().any(|key| is_spelling_of(key, "Remote")));
        let mut problems = Vec::new();
        let mut fields = Fields::of("", value, &mut problems);
        let strings = |list: Vec<crate::Str>| list.iter().map(ToString::to_string).collect();
        let token = Self {
            ca: strings(fields.texts("CA")),
            manual_server_addresses: strings(fields.texts("ManualServerAddresses")),
            server_addresses: strings(fields.texts("ServerAddresses")),
            server_name: fields.text("ServerName").to_string(),
            peer_id: fields.text("PeerID").to_string(),
            establishment_secret: Secret::new(fields.text("EstablishmentSecret").to_string()),
            remote: has_remote.then(|| {
                fields
                    .nested("Remote", |remote| {
                        let read = Remote {
                            partition: remote.text("Partition").to_string(),
                            datacenter: remote.text("Datacenter").to_string(),
                        };
                        remote.ignore(&["Locality"]);
                        read
                    })
                    .unwrap_or_default()
            }),
        };
        let wrong =
            problems.iter().find(|p| !matches!(p, syntax::decoder::Problem::Unknown { .. }));
        match wrong {
            Some(problem) => Err(TokenError::Json(problem.to_string())),
            None => Ok(token),
        }
    }

    /// The addresses that will be dialed, in order.
    pub fn dial_addresses(&self) -> &[String] {
        if self.manual_server_addresses.is_empty() {
            &self.server_addresses
        } else {
            &self.manual_server_addresses
        }
    }

    /// Checks that a dialer could use the token, in the official order. Its CA certificates are
    /// checked by `pki`, which can read them.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn validate(&self) -> Result<(), TokenError> {
        if self.server_addresses.is_empty() && self.manual_server_addresses.is_empty() {
            return Err(TokenError::NoAddresses);
        }
        for address in self.manual_server_addresses.iter().chain(&self.server_addresses) {
            if !is_server_address(address) {
                return Err(TokenError::Address(address.chars().take(255).collect()));
            }
        }
        if self.server_name.is_empty() && !self.ca.is_empty() {
            return Err(TokenError::NoServerName);
        }
        if self.peer_id.is_empty() {
            return Err(TokenError::NoPeerId);
        }
        Ok(())
    }
}

/// Whether a dialer can use an address: a host and a port.
///
/// IPv6 from real clusters comes without brackets: the last colon decides (peering/T-17).
pub fn is_server_address(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

/// What a text is that is no base64.
fn instead(text: &str, error: &DecodeError) -> TokenError {
    let (at, is_cut) = match error {
        DecodeError::InvalidByte(at, _) => (*at, false),
        DecodeError::InvalidLastSymbol(at, _) => (*at, true),
        DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => (text.len(), true),
    };
    let extension = text.rsplit_once('.').map_or("", |(_, extension)| extension);
    let is_name = (1..6).contains(&extension.len())
        || ["/", "~", "./", "../"].iter().any(|beginning| text.starts_with(beginning));
    // A token begins like the base64 of `{"`, and so does a JWT, which has three parts.
    match text.starts_with("eyJ") {
        true if text.split('.').count() == 3 => TokenError::Jwt(at),
        true if is_cut => TokenError::Cut(at),
        true => TokenError::Base64(at),
        false if text.starts_with(['"', '\'', '“', '”', '„', '‘', '’']) => {
            TokenError::Quoted(at)
        }
        // Longer texts are no names.
        false if is_name && text.len() < 256 && !text.contains(' ') => TokenError::FileName(at),
        false => TokenError::Foreign(at),
    }
}

/// Where the JSON breaks, without a byte of its content.
fn place(error: &serde_json::Error) -> String {
    if error.is_eof() {
        "it ends too early".to_owned()
    } else {
        format!("syntax error at line {} column {}", error.line(), error.column())
    }
}

#[cfg(test)]
#[path = "token/tests.rs"]
mod tests;
