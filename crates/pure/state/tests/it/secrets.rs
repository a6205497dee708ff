//! Tests that debug output, JSON and error messages never reveal the secrets in a command.

use state::{Command, Envelope};

use super::samples::{self, SECRET};

/// Returns `true` if the command's log encoding contains a secret.
fn has_secret(command: &Command) -> bool {
    let bytes = samples::envelope(0, command.clone()).encode().unwrap();
    bytes.windows(SECRET.len()).any(|window| window == SECRET.as_bytes())
}

#[test]
fn debug_and_json_of_commands_hide_secrets() {
    let mut with_secrets = Vec::new();
    for (position, command) in samples::commands().into_iter().enumerate() {
        let envelope: Envelope = samples::envelope(position, command);
        let command = &envelope.command;
        assert!(!format!("{envelope:?} {envelope:#?}").contains(SECRET), "{}", command.name());
        let json = serde_json::to_string(command);
        assert!(json.as_ref().map_or(true, |json| !json.contains(SECRET)), "{}", command.name());
        if has_secret(command) {
            assert!(json.is_err(), "{} would silently lose its secret", command.name());
            with_secrets.push(command.name());
        }
    }
    let expected = [
        "CaInitialise",
        "PeeringGenerate",
        "PeeringExchange",
        "PeeringPromote",
        "PeeringEstablish",
        "CaReplace",
        "Acl",
        "Acl",
        "PreparedQueryPut",
        "PreparedQueryPut",
        "HostJoin",
        "HostTokensRotate",
    ];
    assert_eq!(with_secrets, expected);
}

#[test]
fn decode_error_hides_secret() {
    for (position, command) in samples::commands().into_iter().enumerate() {
        let bytes = samples::envelope(position, command).encode().unwrap();
        for end in 0..bytes.len() {
            if let Err(error) = Envelope::decode(&bytes[..end]) {
                assert!(!error.to_string().contains(SECRET), "{error}");
            }
        }
    }
}

#[test]
fn debug_of_store_hides_secrets() {
    assert!(!format!("{:?}", samples::store()).contains(SECRET));
}
