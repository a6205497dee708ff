//! Fuzzes config entries in JSON and HCL (`model::ConfigEntry`).

use model::{ConfigEntry, Tenancy, config_entry::DecodeError};
use state::{Command, Envelope, FORMAT, RequestId};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "\"Kind\":\"service-intentions\"",
    "\"Kind\":\"exported-services\"",
    "\"Kind\":\"service-defaults\"",
    "\"Kind\":\"service-resolver\"",
    "\"Kind\":\"proxy-defaults\"",
    "\"Kind\":\"mesh\"",
    "\"Name\":\"web\"",
    "\"Sources\":[{\"Name\":\"*\",\"Action\":\"allow\"}]",
    "\"Services\":[",
    "\"Consumers\":[{\"Peer\":\"east\"}]",
    "\"Permissions\":[{\"HTTP\":{\"PathPrefix\":\"/\"}}]",
    "\"Subsets\":{",
    "\"Filter\":\"",
    "\"Redirect\":{",
    "\"Failover\":{\"*\":{",
    "\"LoadBalancer\":{\"Policy\":\"maglev\"",
    "\"Protocol\":\"http\"",
    "\"NaN\"",
    "\"inf\"",
    "\"5s\"",
    "\"Meta\":{",
    "\"Namespace\":\"default\"",
    "\"Partition\":\"default\"",
    "\"CreateIndex\":1",
    "null",
];

/// Checks that a valid config entry round-trips through its Raft log encoding and through JSON, and
/// that normalization is idempotent.
///
/// # Panics
///
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some(text) = invariant::as_utf8(data) else { return };
    // `consul config write` accepts both formats through the HCL parser, while the HTTP API parses
    // plain JSON.
    let values = [syntax::hcl::parse(text).ok(), serde_json::from_str(text).ok()];
    for value in values.into_iter().flatten() {
        match ConfigEntry::decode(&value) {
            Ok(entry) => check_entry(entry, data),
            Err(DecodeError::Problems(problems)) => {
                problems
                    .0
                    .iter()
                    .for_each(|problem| invariant::assert_one_line(&problem.to_string(), data));
            }
            Err(error) => invariant::assert_one_line(&error.to_string(), data),
        }
    }
}

fn check_entry(mut entry: ConfigEntry, data: &[u8]) {
    if let Err(error) = entry.normalize() {
        let error = error.to_string();
        assert!(!error.is_empty());
        // Some config entry kinds report several problems, one per line.
        return error
            .lines()
            .filter(|line| !line.trim().is_empty())
            .for_each(|line| invariant::assert_one_line(line, data));
    }
    let envelope = Envelope {
        format: FORMAT,
        now: 1,
        request_id: RequestId(1, 1),
        command: Command::ConfigPut {
            tenancy: Tenancy::default(),
            entry: entry.clone(),
            cas: None,
        },
    };
    let bytes = envelope.encode().expect("every entry encodes");
    assert_eq!(Envelope::decode(&bytes), Ok(envelope), "the entry must round-trip through the log");
    let json = serde_json::to_value(&entry).expect("every entry serializes to JSON");
    let mut reparsed = ConfigEntry::decode(&json).unwrap_or_else(|error| panic!("{error}: {json}"));
    reparsed.normalize().unwrap_or_else(|error| panic!("{error}: {json}"));
    assert_eq!((reparsed.kind(), reparsed.name()), (entry.kind(), entry.name()));
    let mut renormalized = entry.clone();
    renormalized.normalize().expect("a valid entry stays valid");
    assert_eq!(renormalized, entry, "normalization must be idempotent");
}
