//! Tests for encoding, decoding and validating peering tokens.

use proptest::prelude::*;

use super::*;

fn sample_token() -> PeeringToken {
    PeeringToken {
        ca: vec!["-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n".into()],
        manual_server_addresses: Vec::new(),
        server_addresses: vec!["127.0.0.1:8503".into()],
        server_name: "server.dc1.peering.x.consul".into(),
        peer_id: "1f8caec7-8465-d58c-2783-68251ea7f217".into(),
        establishment_secret: Secret::new("s3cret".into()),
        tunnels: false,
        remote: Some(TokenRemoteInfo {
            partition: String::new(),
            datacenter: "dc1".into(),
            locality: Locality::checked("eu", "a"),
        }),
    }
}

#[test]
fn only_a_token_with_tunnels_has_their_key() {
    for tunnels in [false, true] {
        let text = PeeringToken { tunnels, ..sample_token() }.encode();
        let json: Value = serde_json::from_slice(&STANDARD.decode(&text).unwrap()).unwrap();
        assert_eq!(json.get("Tunnels").is_some(), tunnels);
        assert_eq!(PeeringToken::decode(&text).unwrap().tunnels, tunnels);
    }
}

#[test]
fn token_round_trips() {
    let text = sample_token().encode();
    assert_eq!(PeeringToken::decode(&text).unwrap(), sample_token());
    assert_eq!(PeeringToken::decode(&format!("\n {text}\n")).unwrap(), sample_token());
    assert_eq!(PeeringToken::decode(&format!("\"{text}\"\n")).unwrap(), sample_token());
}

/// Covers peering/T-28, peering/T-39, peering/I-36 in `tests/inventory/peering.md`.
#[test]
fn decodes_consul_1_13_token_in_any_key_case() {
    let json = r#"{"ca":null,"serveraddresses":["a:1"],"SERVERNAME":"n","PeerID":"p","New":1}"#;
    let token = PeeringToken::decode(&STANDARD.encode(json)).unwrap();
    assert_eq!(token.remote, None);
    assert_eq!(token.server_addresses, ["a:1"]);
    token.validate().unwrap();
}

#[test]
fn errors_explain_the_cause_without_leaking_content() {
    let decode = |text: &str| PeeringToken::decode(text).unwrap_err().to_string();
    let placeholder = decode("token-from-generate");
    assert!(placeholder.starts_with("failed to decode token: illegal base64 data at input byte 5"));
    assert!(
        placeholder.contains("this is not a peering token; generate one with"),
        "{placeholder}"
    );
    let encoded = sample_token().encode();
    for end in 40..44 {
        // The range includes a length that is a multiple of four, at which the truncated text is
        // still valid base64.
        let truncated = decode(&encoded[..end]);
        assert!(
            truncated.ends_with("unexpected end of input; copy the whole token again"),
            "{truncated}"
        );
    }
    let changed = decode(&encoded.replace('I', "!"));
    assert!(changed.ends_with("the token is truncated or corrupted; copy the whole token again"));
    for quoted in ["“abc”", "'abc'", "\"abc"] {
        assert!(decode(quoted).ends_with("the token is in quotes; remove them"), "{quoted}");
    }
    for name in ["token.txt", "/tmp/token", "../peering_token.json"] {
        assert!(decode(name).ends_with("prefix the name with @"), "{name}");
    }
    let jwt = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhZG1pbiIsImF1ZCI6IlNvbHIifQ.5T7L_L1MPfQ_5FjKGa1fTPqrzwK4bNSM812nW6oyjb8";
    assert!(decode(jwt).contains("this looks like a JWT, not a peering token"));
    let truncated = STANDARD.encode(r#"{"EstablishmentSecret":"s3cret"#);
    assert!(
        decode(&truncated).contains("unexpected end of input")
            && !decode(&truncated).contains("s3cret")
    );

    let empty = PeeringToken::decode("e30=").unwrap().validate().unwrap_err();
    assert_eq!(empty, TokenError::MissingAddresses);
    let error = |change: fn(&mut PeeringToken)| {
        let mut token = sample_token();
        change(&mut token);
        token.validate().unwrap_err()
    };
    assert_eq!(
        error(|t| t.server_addresses = vec!["1.2.3.4".into()]),
        TokenError::Address("1.2.3.4".into())
    );
    assert_eq!(error(|t| t.server_name.clear()), TokenError::MissingServerName);
    assert_eq!(error(|t| t.peer_id.clear()), TokenError::MissingPeerId);
}

/// Covers peering/T-17 in `tests/inventory/peering.md`.
#[test]
fn accepts_ipv6_addresses_without_brackets() {
    for (address, valid) in [
        ("2001:db8::1:8503", true),
        ("[2001:db8::1]:8503", true),
        ("lb.example.com:443", true),
        (":8503", false),
        ("2001:db8::1:", false),
        ("[2001:db8::1]", false),
        ("host:0", false),
        ("host:65536", false),
    ] {
        let token = PeeringToken { server_addresses: vec![address.into()], ..sample_token() };
        assert_eq!(token.validate().is_ok(), valid, "{address}");
    }
}

/// Covers peering/T-29 in `tests/inventory/peering.md`.
#[test]
fn uses_standard_base64_with_padding() {
    let mut special_chars = sample_token();
    special_chars.server_name = "\u{3ff}\u{7ff}??>>~~".repeat(9);
    while !special_chars.encode().ends_with('=') {
        special_chars.server_name.push('x');
    }
    let text = special_chars.encode();
    assert!(text.contains(['+', '/']) && !text.contains(['\n', '-', '_']), "{text}");
    assert_eq!(PeeringToken::decode(&text).unwrap(), special_chars);
    // A token wrapped across lines, as by a mail client, still decodes.
    let (first, second) = text.split_at(text.len() / 2);
    assert_eq!(PeeringToken::decode(&format!("{first}\r\n{second}\n")).unwrap(), special_chars);
    for other in [text.replace(['+', '/'], "_"), text.trim_end_matches('=').to_owned()] {
        let error = PeeringToken::decode(&other);
        assert!(matches!(error, Err(TokenError::Base64(_) | TokenError::Truncated(_))), "{other}");
    }
}

proptest! {
    #[test]
    fn decode_never_panics(text in ".{0,200}", json in ".{0,200}") {
        let _ = PeeringToken::decode(&text);
        let _ = PeeringToken::decode(&STANDARD.encode(json));
    }
}
