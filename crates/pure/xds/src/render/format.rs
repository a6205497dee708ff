//! Validation of Envoy's format strings, in which `%NAME(ARGUMENT):LENGTH%` is a variable.
//!
//! Access logs and header values are format strings, and Envoy rejects an unknown variable.

/// Variables that Envoy 1.28 takes without an argument.
const PLAIN: &str = "ACCESS_LOG_TYPE BYTES_RECEIVED BYTES_RETRANSMITTED BYTES_SENT CONNECTION_ID \
    CONNECTION_TERMINATION_DETAILS DOWNSTREAM_DIRECT_REMOTE_ADDRESS \
    DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT DOWNSTREAM_DIRECT_REMOTE_PORT \
    DOWNSTREAM_HANDSHAKE_DURATION DOWNSTREAM_HEADER_BYTES_RECEIVED DOWNSTREAM_HEADER_BYTES_SENT \
    DOWNSTREAM_LOCAL_ADDRESS DOWNSTREAM_LOCAL_ADDRESS_WITHOUT_PORT DOWNSTREAM_LOCAL_DNS_SAN \
    DOWNSTREAM_LOCAL_IP_SAN DOWNSTREAM_LOCAL_PORT DOWNSTREAM_LOCAL_SUBJECT \
    DOWNSTREAM_LOCAL_URI_SAN DOWNSTREAM_PEER_CERT DOWNSTREAM_PEER_DNS_SAN \
    DOWNSTREAM_PEER_FINGERPRINT_1 DOWNSTREAM_PEER_FINGERPRINT_256 DOWNSTREAM_PEER_IP_SAN \
    DOWNSTREAM_PEER_ISSUER DOWNSTREAM_PEER_SERIAL DOWNSTREAM_PEER_SUBJECT DOWNSTREAM_PEER_URI_SAN \
    DOWNSTREAM_REMOTE_ADDRESS DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT DOWNSTREAM_REMOTE_PORT \
    DOWNSTREAM_TLS_CIPHER DOWNSTREAM_TLS_SESSION_ID DOWNSTREAM_TLS_VERSION \
    DOWNSTREAM_TRANSPORT_FAILURE_REASON DOWNSTREAM_WIRE_BYTES_RECEIVED DOWNSTREAM_WIRE_BYTES_SENT \
    DURATION FILTER_CHAIN_NAME GRPC_STATUS_NUMBER HOSTNAME LOCAL_REPLY_BODY PACKETS_RETRANSMITTED \
    PROTOCOL REQUESTED_SERVER_NAME REQUEST_DURATION REQUEST_HEADERS_BYTES REQUEST_TX_DURATION \
    RESPONSE_CODE RESPONSE_CODE_DETAILS RESPONSE_DURATION RESPONSE_FLAGS RESPONSE_FLAGS_LONG \
    RESPONSE_HEADERS_BYTES RESPONSE_TRAILERS_BYTES RESPONSE_TX_DURATION ROUNDTRIP_DURATION \
    ROUTE_NAME STREAM_ID UPSTREAM_CLUSTER UPSTREAM_CONNECTION_ID \
    UPSTREAM_CONNECTION_POOL_READY_DURATION UPSTREAM_HEADER_BYTES_RECEIVED \
    UPSTREAM_HEADER_BYTES_SENT UPSTREAM_HOST UPSTREAM_LOCAL_ADDRESS \
    UPSTREAM_LOCAL_ADDRESS_WITHOUT_PORT UPSTREAM_LOCAL_PORT UPSTREAM_PEER_CERT \
    UPSTREAM_PEER_ISSUER UPSTREAM_PEER_SUBJECT UPSTREAM_PROTOCOL UPSTREAM_REMOTE_ADDRESS \
    UPSTREAM_REMOTE_ADDRESS_WITHOUT_PORT UPSTREAM_REMOTE_PORT UPSTREAM_REQUEST_ATTEMPT_COUNT \
    UPSTREAM_TLS_CIPHER UPSTREAM_TLS_SESSION_ID UPSTREAM_TLS_VERSION \
    UPSTREAM_TRANSPORT_FAILURE_REASON UPSTREAM_WIRE_BYTES_RECEIVED UPSTREAM_WIRE_BYTES_SENT \
    VIRTUAL_CLUSTER_NAME";
/// Variables that later versions added, which an older Envoy rejects.
const PLAIN_NEWER: &str = "CUSTOM_FLAGS DOWNSTREAM_DIRECT_LOCAL_ADDRESS \
    DOWNSTREAM_DIRECT_LOCAL_ADDRESS_WITHOUT_PORT DOWNSTREAM_DIRECT_LOCAL_PORT \
    DOWNSTREAM_PEER_CHAIN_FINGERPRINTS_1 DOWNSTREAM_PEER_CHAIN_FINGERPRINTS_256 \
    DOWNSTREAM_PEER_CHAIN_SERIALS TLS_JA3_FINGERPRINT TRACE_ID UNIQUE_ID UPSTREAM_CLUSTER_RAW \
    UPSTREAM_HOST_NAME UPSTREAM_HOST_NAME_WITHOUT_PORT UPSTREAM_LOCAL_DNS_SAN \
    UPSTREAM_LOCAL_IP_SAN UPSTREAM_LOCAL_URI_SAN UPSTREAM_PEER_DNS_SAN UPSTREAM_PEER_IP_SAN \
    UPSTREAM_PEER_URI_SAN";
/// Variables whose optional argument is a time format.
const TIMES: &str = "START_TIME DOWNSTREAM_PEER_CERT_V_END DOWNSTREAM_PEER_CERT_V_START \
    UPSTREAM_PEER_CERT_V_END UPSTREAM_PEER_CERT_V_START";
/// Variables like [`TIMES`] that an older Envoy may lack.
const TIMES_NEWER: &str = "START_TIME_LOCAL EMIT_TIME EMIT_TIME_LOCAL";
/// Variables whose argument is a header name, optionally with `?` and an alternative.
const HEADERS: &str = "REQ RESP TRAILER";
/// The names that versions after 1.36 also have for [`HEADERS`].
const HEADERS_NEWER: &str = "REQUEST_HEADER RESPONSE_HEADER RESPONSE_TRAILER";
/// Variables whose argument is a key. Envoy's versions differ in which of them take a length.
const KEYS: &str = "CLUSTER_METADATA DYNAMIC_METADATA ENVIRONMENT UPSTREAM_METADATA";

/// The variables that a format may use, from the fewest to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Variables {
    None,
    /// Those of Envoy 1.28.
    Established,
    /// Those of any release.
    All,
}

impl Variables {
    /// Returns the smallest set that has the variables of `format`, or `None` if one is invalid.
    pub(super) fn of(format: &str) -> Option<Self> {
        let mut sets = [Self::None, Self::Established, Self::All].into_iter();
        sets.find(|variables| first_invalid(format, *variables).is_none())
    }
}

/// Returns the first part of `format` that is not a known variable with a valid argument.
pub(super) fn invalid_variable(format: &str) -> Option<&str> {
    first_invalid(format, Variables::All)
}

fn first_invalid(format: &str, variables: Variables) -> Option<&str> {
    let mut rest = format;
    while let Some((_, after)) = rest.split_once('%') {
        match after.strip_prefix('%').or_else(|| skip_variable(after, variables)) {
            Some(next) => rest = next,
            None => return Some(after.split('%').next().unwrap_or_default()),
        }
    }
    None
}

/// Returns the text after the closing `%`.
fn skip_variable(text: &str, variables: Variables) -> Option<&str> {
    let (name, rest) = text.split_at(text.find(['(', ':', '%'])?);
    let (argument, rest) = match rest.strip_prefix('(') {
        Some(inner) => inner.split_once(')').map(|(argument, rest)| (Some(argument), rest))?,
        None => (None, rest),
    };
    let (suffix, rest) = rest.split_once('%')?;
    let has_length = !suffix.is_empty();
    let is_number = |text: &str| !text.starts_with('+') && text.parse::<u32>().is_ok();
    if has_length && !suffix.strip_prefix(':').is_some_and(is_number) {
        return None;
    }
    let is_in = |list: &str| list.split(' ').any(|known| known == name);
    let is_newer = is_in(PLAIN_NEWER) || is_in(HEADERS_NEWER) || is_in(TIMES_NEWER);
    if variables < if is_newer { Variables::All } else { Variables::Established } {
        return None;
    }
    let is_time = is_in(TIMES) || is_in(TIMES_NEWER);
    let is_valid = match argument {
        None => {
            !has_length && (is_time || [PLAIN, PLAIN_NEWER, "GRPC_STATUS"].into_iter().any(is_in))
        }
        Some(argument) if argument.is_empty() || argument.contains(char::is_control) => false,
        Some(argument) if is_in(HEADERS) || is_in(HEADERS_NEWER) => {
            argument.splitn(2, '?').all(|name| is_token(name.strip_prefix(':').unwrap_or(name)))
        }
        Some(argument) if is_time => !has_length && !has_newline_directive(argument),
        Some(argument) if is_in("FILTER_STATE UPSTREAM_FILTER_STATE") => {
            let (key, encoding) = argument.split_once(':').unwrap_or((argument, "PLAIN"));
            !key.is_empty() && matches!(encoding, "PLAIN" | "TYPED")
        }
        Some("CAMEL_STRING" | "SNAKE_STRING" | "NUMBER") if name == "GRPC_STATUS" => !has_length,
        Some(_) => is_in(KEYS) && !has_length,
    };
    is_valid.then_some(rest)
}

/// Returns `true` if `name` is valid as the name of a header.
pub(super) fn is_token(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !name.is_empty() && name.bytes().all(is_allowed)
}

/// Returns `true` if a time format has `%n`, with or without flags.
fn has_newline_directive(format: &str) -> bool {
    let is_flag = |letter: char| letter.is_ascii_digit() || "-_^#EO".contains(letter);
    format.split('%').skip(1).any(|rest| rest.trim_start_matches(is_flag).starts_with('n'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn accepts_known_variables_and_names_the_first_unknown_one() {
        let valid =
            "[%START_TIME(%Y/%m)%] %REQ(A?:PATH):10% 100%% %DYNAMIC_METADATA(a:b)%%PROTOCOL%";
        assert_eq!(invalid_variable(valid), None);
        for (format, variable) in [
            ("100%", ""),
            ("%PROTOCOL% %NOPE% %NEITHER%", "NOPE"),
            ("%REQ%", "REQ"),
            ("%REQ(a?b?c)%", "REQ(a?b?c)"),
            ("%REQ(a b)%", "REQ(a b)"),
            ("%CLUSTER_METADATA(a):3%", "CLUSTER_METADATA(a):3"),
            ("%PROTOCOL(x)%", "PROTOCOL(x)"),
            ("%PROTOCOL:3%", "PROTOCOL:3"),
            ("%START_TIME(%-n)%", "START_TIME("),
            ("%FILTER_STATE(a:b)%", "FILTER_STATE(a:b)"),
        ] {
            assert_eq!(invalid_variable(format), Some(variable), "{format}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_valid_once_escaped(text in "[%():?A-Z1é]{0,20}") {
            let _ = invalid_variable(&text);
            let escaped = text.replace('%', "%%");
            prop_assert_eq!(invalid_variable(&escaped), None);
        }
    }
}
