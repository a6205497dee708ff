//! The text of a join token: `pcj1_`, followed by a payload and its checksum in URL-safe base64.
//!
//! The payload is the CA pin, followed by the other fields as words separated by spaces. The
//! checksum detects an incomplete copy; it does not authenticate anything.

use std::{net::SocketAddr, str::FromStr};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::stored::JoinRole;
use crate::{Secret, Str};

const VERSION: &str = "1";
const CHECKSUM_BYTES: usize = 4;

/// The contents of a join token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    pub id: Str,
    pub secret: Secret<String>,
    pub role: JoinRole,
    pub datacenter: Str,
    /// The DNS domain in the servers' certificates, without a final dot.
    pub domain: Str,
    /// RPC addresses. Never empty.
    pub servers: Vec<SocketAddr>,
    /// SHA-256 of the agent CA's public key.
    pub ca_pin: [u8; 32],
}

/// The reason why a text is not a join token. No message quotes the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidJoinToken {
    #[error(
        "this is not a join token, which starts with \"pcj1_\"; create one on a server with \
         `consul cluster token create`"
    )]
    NotAToken,
    #[error("the join token is from a later release; install the servers' release on this host")]
    UnknownVersion,
    #[error("the join token is truncated or altered; copy the whole token again")]
    Damaged,
}

impl JoinToken {
    /// The prefix that the text of a join token has in every version of the format.
    pub const PREFIX: &str = "pcj";
    /// Maximum length of the text, in bytes.
    pub const MAX_LEN: usize = 4_096;
    pub const MAX_SERVERS: usize = 7;

    pub fn encode(&self) -> Secret<String> {
        let Self { id, secret, role, datacenter, domain, servers, ca_pin } = self;
        let servers: Vec<String> = servers.iter().map(ToString::to_string).collect();
        let words =
            format!("{id} {} {role} {datacenter} {domain} {}", secret.expose(), servers.join(" "));
        Secret::new(seal([ca_pin.as_slice(), words.as_bytes()].concat()))
    }

    /// Returns the name that a server's certificate must have.
    pub fn server_name(&self) -> String {
        format!("server.{}.{}", self.datacenter, self.domain)
    }

    fn decode(encoded: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(encoded).ok()?;
        let (payload, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
        if !Sha256::digest(payload).starts_with(checksum) {
            return None;
        }
        let (ca_pin, words) = payload.split_first_chunk::<32>()?;
        let mut words = std::str::from_utf8(words).ok()?.split(' ');
        // Accept only plain characters, because these words are printed on terminals and written to
        // configuration files.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let mut word = || words.next().filter(|it| !it.is_empty() && it.bytes().all(is_plain));
        let id = word()?.into();
        let secret = Secret::new(word()?.to_owned());
        let role = match word()? {
            "client" => JoinRole::Client,
            "server" => JoinRole::Server,
            _ => return None,
        };
        let datacenter = word()?.into();
        let domain = word()?.into();
        let servers: Vec<SocketAddr> = words.map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let token = Self { id, secret, role, datacenter, domain, servers, ca_pin: *ca_pin };
        (1..=Self::MAX_SERVERS).contains(&token.servers.len()).then_some(token)
    }
}

fn seal(mut payload: Vec<u8>) -> String {
    let checksum = Sha256::digest(&payload);
    payload.extend(checksum.iter().take(CHECKSUM_BYTES));
    format!("{}{VERSION}_{}", JoinToken::PREFIX, URL_SAFE_NO_PAD.encode(payload))
}

impl FromStr for JoinToken {
    type Err = InvalidJoinToken;

    /// Ignores whitespace, which a terminal or a mail program may have inserted.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() > Self::MAX_LEN {
            return Err(InvalidJoinToken::NotAToken);
        }
        let text: String = text.split_whitespace().collect();
        let rest = text.strip_prefix(Self::PREFIX).ok_or(InvalidJoinToken::NotAToken)?;
        match rest.split_once('_') {
            Some((VERSION, encoded)) => Self::decode(encoded).ok_or(InvalidJoinToken::Damaged),
            Some((other, _)) if other.parse::<u8>().is_ok() => {
                Err(InvalidJoinToken::UnknownVersion)
            }
            _ => Err(InvalidJoinToken::Damaged),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use proptest::{collection::vec, prelude::*, sample::Index};

    use super::*;

    fn tokens() -> impl Strategy<Value = JoinToken> {
        let servers = vec(any::<(IpAddr, u16)>(), 1..=JoinToken::MAX_SERVERS);
        (vec("[a-z0-9._-]{1,40}", 4), any::<bool>(), servers, any::<[u8; 32]>()).prop_map(
            |(words, is_server, servers, ca_pin)| JoinToken {
                id: words[0].as_str().into(),
                secret: Secret::new(words[1].clone()),
                role: if is_server { JoinRole::Server } else { JoinRole::Client },
                datacenter: words[2].as_str().into(),
                domain: words[3].as_str().into(),
                servers: servers.into_iter().map(SocketAddr::from).collect(),
                ca_pin,
            },
        )
    }

    proptest! {
        #[test]
        fn text_round_trips_even_if_wrapped(token in tokens(), at: Index) {
            let mut text = token.encode().expose().clone();
            text.insert_str(at.index(text.len()), "\r\n ");
            prop_assert_eq!(text.parse::<JoinToken>(), Ok(token));
        }

        #[test]
        fn truncation_and_alteration_are_detected(token in tokens(), at: Index) {
            let mut text = token.encode().expose().clone();
            let at = 5 + at.index(text.len() - 5);
            prop_assert_eq!(text[..at].parse::<JoinToken>(), Err(InvalidJoinToken::Damaged));
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            text.replace_range(at..=at, other);
            prop_assert_eq!(text.parse::<JoinToken>(), Err(InvalidJoinToken::Damaged));
        }

        #[test]
        fn arbitrary_input_is_rejected(text in "(pcj1_)?.*", payload: Vec<u8>) {
            prop_assert!(text.parse::<JoinToken>().is_err());
            prop_assert!(seal(payload).parse::<JoinToken>().is_err());
        }

        #[test]
        fn names_cannot_hold_syntax(token in tokens(), name in "a[\"$/{\n\x1b]b") {
            let text = JoinToken { datacenter: name.into(), ..token }.encode();
            prop_assert_eq!(text.expose().parse::<JoinToken>(), Err(InvalidJoinToken::Damaged));
        }
    }

    #[test]
    fn other_texts_and_versions_have_their_own_errors() {
        assert_eq!("eyJDQSI6".parse::<JoinToken>(), Err(InvalidJoinToken::NotAToken));
        assert_eq!("pcj2_AAAA".parse::<JoinToken>(), Err(InvalidJoinToken::UnknownVersion));
    }
}
