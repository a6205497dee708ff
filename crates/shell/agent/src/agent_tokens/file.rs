//! Reads and writes `acl-tokens.json`. The file is Consul's JSON object of token names and secrets,
//! plus a `checksum` member that Consul and earlier releases ignore. The checksum detects corrupted
//! secrets.

use std::{collections::BTreeMap, fs, io::ErrorKind, path::Path};

use config::AgentTokenKind;
use model::{Secret, Str, acl::fingerprint};
use serde_json::{Map, Value};

use crate::StartError;

const CHECKSUM_KEY: &str = "checksum";

type Tokens = BTreeMap<AgentTokenKind, Secret<String>>;

/// Reads the tokens that are usable, and warns if the file is damaged.
pub(super) fn load(path: &Path) -> Result<Tokens, StartError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Tokens::new()),
        Err(cause) => return Err(StartError::Data { path: path.to_owned(), cause }),
    };
    let (tokens, damage) = decode(&bytes);
    if let Some(damage) = damage {
        tracing::warn!(
            file = %path.display(),
            "the persisted agent tokens may be missing or incorrect: {damage}; set them again with `consul acl set-agent-token`"
        );
    }
    Ok(tokens)
}

/// Returns the tokens and a description of any corruption. The description never quotes the file,
/// because a corrupt member name may contain a secret.
fn decode(bytes: &[u8]) -> (Tokens, Option<&'static str>) {
    let Ok(mut members) = serde_json::from_slice::<Map<String, Value>>(bytes) else {
        return (Tokens::new(), Some("the file is not a JSON object"));
    };
    let stored = members.remove(CHECKSUM_KEY);
    let count = members.len();
    let parse_member =
        |(name, secret): (String, Value)| match (AgentTokenKind::from_name(&name), secret) {
            (Some(token), Value::String(secret)) => Some((token, Secret::new(secret))),
            _ => None,
        };
    let parsed: Vec<_> = members.into_iter().filter_map(parse_member).collect();
    let is_complete = parsed.len() == count;
    let tokens: Tokens = parsed.into_iter().collect();
    let damage = if !is_complete {
        Some("the file has a member that is not a known token")
    } else if stored.is_some_and(|stored| stored != *checksum(&tokens)) {
        Some("the file's checksum does not match, so it was damaged or edited")
    } else {
        None
    };
    (tokens, damage)
}

pub(super) fn encode(tokens: &Tokens) -> String {
    let mut members: Map<String, Value> =
        non_empty_tokens(tokens).map(|(name, secret)| (name.to_owned(), secret.into())).collect();
    members.insert(CHECKSUM_KEY.to_owned(), Value::from(&*checksum(tokens)));
    Value::Object(members).to_string()
}

fn checksum(tokens: &Tokens) -> Str {
    let lines = non_empty_tokens(tokens).flat_map(|(name, secret)| [name, "=", secret, "\n"]);
    fingerprint(&lines.collect::<String>())
}

fn non_empty_tokens(tokens: &Tokens) -> impl Iterator<Item = (&'static str, &str)> {
    let all = tokens.iter().map(|(token, secret)| (token.as_str(), secret.expose().as_str()));
    all.filter(|(_, secret)| !secret.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_flipped_bit_is_reported() {
        let secret = |text: &str| Secret::new(text.to_owned());
        let tokens = Tokens::from([
            (AgentTokenKind::Default, secret("d-1")),
            (AgentTokenKind::Dns, secret("n")),
        ]);
        let bytes = encode(&tokens).into_bytes();
        assert_eq!(decode(&bytes), (tokens, None));
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&damaged).1.is_some(), "{}", String::from_utf8_lossy(&damaged));
        }
        assert!(decode(b"").1.is_some());
    }

    #[test]
    fn reads_file_without_checksum_and_salvages_intact_tokens() {
        let (tokens, damage) = decode(br#"{"default":"d"}"#);
        assert_eq!((tokens[&AgentTokenKind::Default].expose().as_str(), damage), ("d", None));
        let (tokens, damage) = decode(br#"{"agent":"a","defaulu":"d"}"#);
        assert!(tokens.contains_key(&AgentTokenKind::Agent) && damage.is_some());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let _ = decode(&bytes);
        }
    }
}
