//! Reads the value of `-peering-token`: the token itself, `-` for stdin, or `@FILE`. A file or
//! stdin may hold the bare token, or the JSON body for `/v1/peering/establish`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::input;
use crate::report::Failure;
use crate::subcommand::Invocation;

/// The parsed `-peering-token` input. Only `token` is set unless the input was JSON.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct PeeringTokenInput {
    #[serde(alias = "PeeringToken", alias = "peering_token", alias = "peeringtoken")]
    pub(super) token: String,
    #[serde(alias = "PeerName", alias = "peer_name", alias = "peername")]
    pub(super) name: String,
    #[serde(alias = "Partition")]
    pub(super) partition: String,
    #[serde(alias = "Meta")]
    pub(super) meta: BTreeMap<String, String>,
}

impl PeeringTokenInput {
    /// Resolves the value of `-peering-token`.
    pub(super) fn read(arg: &str, call: &mut Invocation<'_>) -> Result<Self, Failure> {
        if arg != "-" && !arg.starts_with('@') {
            if input::read_file(call.environment, arg).is_ok() {
                let text = format!(
                    "Error reading the peering token: {arg} is a file; to read the token from it, write @{arg}"
                );
                return Err(Failure::new(text));
            }
            return Ok(Self { token: arg.to_owned(), ..Self::default() });
        }
        let text = input::decode_text(input::read_data_arg(call.environment, arg))
            .map_err(|error| Failure::new(format!("Error reading the peering token: {error}")))?;
        if text.trim().is_empty() {
            let source = arg
                .strip_prefix('@')
                .map_or_else(|| "standard input".to_owned(), |path| format!("{path:?}"));
            return Err(Failure::new(format!(
                "Error reading the peering token: {source} is empty; write the output of `consul \
                 peering generate-token` to it"
            )));
        }
        Self::parse(&text)
    }

    fn parse(text: &str) -> Result<Self, Failure> {
        let text = text.trim();
        if !text.starts_with('{') {
            return Ok(Self { token: text.to_owned(), ..Self::default() });
        }
        // Omit the parser's message, which could quote part of the token.
        serde_json::from_str(text).map_err(|error| {
            Failure::new(format!(
                "Error reading the peering token: invalid JSON (line {}, column {})",
                error.line(),
                error.column()
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::PeeringTokenInput;

    #[test]
    fn trims_whitespace_around_bare_token() {
        let source = PeeringTokenInput::parse("\n abc=  \n").ok().unwrap();
        assert_eq!((source.token.as_str(), source.name.as_str()), ("abc=", ""));
    }

    #[test]
    fn parses_establish_request_json() {
        let text = r#"{"PeerName": "cluster-01", "PeeringToken": "abc=", "Meta": {"a": "b"}}"#;
        let source = PeeringTokenInput::parse(text).ok().unwrap();
        assert_eq!((source.token.as_str(), source.name.as_str()), ("abc=", "cluster-01"));
        assert_eq!(source.meta["a"], "b");
    }

    #[test]
    fn parse_error_does_not_leak_token() {
        let failure = PeeringTokenInput::parse(r#"{"PeeringToken": "s3cret", "Meta": "s3cret"}"#);
        assert!(!failure.err().unwrap().to_string().contains("s3cret"));
    }
}
