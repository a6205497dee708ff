//! Parses the `state.bin` of Consul archives (1.14 and later): a sequence of records, each prefixed
//! with a type byte. [`rows`] converts the records into rows.

mod protobuf;
pub mod rows;
mod value;

pub use protobuf::Message;
pub use value::{GO_EPOCH_OFFSET_SECS, InvalidEncoding, Value};

use value::MAX_RECORD_ITEMS;

use crate::{ArchiveError, ArchiveSource, framing::ValueReader};

/// Record type codes.
pub mod kinds {
    pub const REGISTER: u8 = 0;
    pub const KEY: u8 = 2;
    pub const SESSION: u8 = 3;
    pub const TOMBSTONE: u8 = 5;
    pub const COORDINATES: u8 = 6;
    pub const PREPARED_QUERY: u8 = 7;
    pub const AUTOPILOT: u8 = 9;
    pub const LEGACY_INTENTION: u8 = 12;
    pub const CA_ROOT: u8 = 13;
    pub const CA_PROVIDER: u8 = 14;
    pub const CA_CONFIG: u8 = 15;
    pub const INDEX: u8 = 16;
    pub const ACL_TOKEN: u8 = 17;
    pub const ACL_POLICY: u8 = 19;
    pub const CONFIG_ENTRY: u8 = 22;
    pub const ACL_ROLE: u8 = 23;
    pub const ACL_BINDING_RULE: u8 = 25;
    pub const ACL_AUTH_METHOD: u8 = 27;
    pub const SYSTEM_METADATA: u8 = 31;
    pub const VIRTUAL_ADDRESS: u8 = 32;
    pub const FREE_VIRTUAL_ADDRESS: u8 = 33;
    pub const PEERING: u8 = 35;
    pub const PEERING_BUNDLE: u8 = 38;
    pub const PEERING_SECRETS: u8 = 40;
    pub const FEATURE_GATES: u8 = 45;

    /// Returns `true` if records of this type may hold secrets such as tokens or private keys.
    pub(crate) const fn has_secret(kind: u8) -> bool {
        // Type 29 holds chunks of arbitrary large writes. Type 31 holds system metadata, including
        // the server management token.
        matches!(
            kind,
            PREPARED_QUERY
                | 29
                | 31
                | CA_CONFIG
                | CA_PROVIDER
                | ACL_TOKEN
                | ACL_AUTH_METHOD
                | CONFIG_ENTRY
                | PEERING_SECRETS
        )
    }

    /// Returns the type's name as Consul displays it.
    pub(crate) const fn name(kind: u8) -> &'static str {
        match kind {
            REGISTER => "Register",
            KEY => "KVS",
            SESSION => "Session",
            TOMBSTONE => "Tombstone",
            COORDINATES => "CoordinateBatchUpdate",
            PREPARED_QUERY => "PreparedQuery",
            AUTOPILOT => "Autopilot",
            LEGACY_INTENTION => "Intention",
            CA_ROOT => "ConnectCA",
            CA_PROVIDER => "ConnectCAProviderState",
            CA_CONFIG => "ConnectCAConfig",
            INDEX => "Index",
            ACL_TOKEN => "ACLToken",
            ACL_POLICY => "ACLPolicy",
            CONFIG_ENTRY => "ConfigEntry",
            ACL_ROLE => "ACLRole",
            ACL_BINDING_RULE => "ACLBindingRule",
            ACL_AUTH_METHOD => "ACLAuthMethod",
            29 => "ChunkingState",
            30 => "FederationState",
            SYSTEM_METADATA => "SystemMetadata",
            VIRTUAL_ADDRESS => "ServiceVirtualIP",
            FREE_VIRTUAL_ADDRESS => "FreeVirtualIP",
            PEERING => "Peering",
            PEERING_BUNDLE => "PeeringTrustBundle",
            PEERING_SECRETS => "PeeringSecrets",
            42 => "Resource",
            FEATURE_GATES => "FeatureGate",
            _ => "unknown",
        }
    }
}

/// The records of a `state.bin`, read one at a time.
pub(crate) struct Records<'s> {
    /// Highest Raft index in the snapshot, as recorded in its header.
    pub(crate) last_index: u64,
    /// The header, still encoded.
    pub(crate) header: Vec<u8>,
    values: ValueReader<'s>,
    current: Vec<u8>,
}

impl<'s> Records<'s> {
    pub(crate) fn open(state: &'s dyn ArchiveSource) -> Result<Self, ArchiveError> {
        let unreadable = |error| ArchiveError::from_row_error(&error);
        let mut values = ValueReader::new(state.open().map_err(unreadable)?);
        let mut header = Vec::new();
        values.copy(&mut header, MAX_RECORD_ITEMS).map_err(unreadable)?;
        let last_index = decode(&header)?.get("LastIndex").and_then(Value::number);
        let last_index = last_index.ok_or_else(ArchiveError::unreadable_rows)?;
        Ok(Self { last_index, header, values, current: Vec::new() })
    }

    /// Reads the next record's type (one of [`kinds`]) and encoded value.
    pub(crate) fn read_next(&mut self) -> Result<Option<(u8, &[u8])>, ArchiveError> {
        let unreadable = |error| ArchiveError::from_row_error(&error);
        let Some(kind) = self.values.read_byte().map_err(unreadable)? else { return Ok(None) };
        self.current.clear();
        self.values.copy(&mut self.current, MAX_RECORD_ITEMS).map_err(unreadable)?;
        Ok(Some((kind, &self.current)))
    }
}

/// Decodes a record's value.
pub(crate) fn decode(mut encoded: &[u8]) -> Result<Value<'_>, ArchiveError> {
    Value::read(&mut encoded).map_err(|InvalidEncoding| ArchiveError::unreadable_rows())
}
