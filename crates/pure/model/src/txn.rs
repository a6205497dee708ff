//! Operations and results of atomic transactions.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{HealthCheck, KvEntry, Node, NodeService, Str, Tenancy};

/// Maximum number of operations per transaction.
pub const MAX_OPERATIONS: usize = 128;

macro_rules! verbs {
    ($(#[$doc:meta])* $name:ident: $($(#[$of:meta])* $verb:ident = $word:literal,)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$of])* #[serde(rename = $word)] $verb,)*
        }

        impl $name {
            /// Parses the verb's API name.
            pub fn parse(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$verb),)*
                    _ => None,
                }
            }
        }
    };
}

verbs! {
    /// A KV operation in a transaction.
    KvVerb:
    /// Writes the key, keeping any existing lock.
    Set = "set",
    /// Writes the key if its `ModifyIndex` equals the given index. An index of 0 requires that the
    /// key does not exist.
    Cas = "cas",
    /// Writes the key and acquires its lock.
    Lock = "lock",
    /// Writes the key and releases its lock.
    Unlock = "unlock",
    /// Reads the key.
    Get = "get",
    /// Reads the key, returning an empty entry if it does not exist.
    GetOrEmpty = "get-or-empty",
    /// Reads all keys with the prefix.
    GetTree = "get-tree",
    /// Fails unless the key's `ModifyIndex` matches.
    CheckIndex = "check-index",
    /// Fails unless the given session holds the lock.
    CheckSession = "check-session",
    /// Fails if the key exists.
    CheckNotExists = "check-not-exists",
    /// Deletes the key.
    Delete = "delete",
    /// Deletes all keys with the prefix.
    DeleteTree = "delete-tree",
    /// Deletes the key if its `ModifyIndex` matches.
    DeleteCas = "delete-cas",
}

verbs! {
    /// A node, service or check operation in a transaction.
    CatalogVerb:
    Get = "get",
    Set = "set",
    /// Writes the row if its `ModifyIndex` equals the given index. An index of 0 requires that the
    /// row does not exist.
    Cas = "cas",
    Delete = "delete",
    /// Deletes the row if its `ModifyIndex` matches.
    DeleteCas = "delete-cas",
}

impl KvVerb {
    /// Returns `true` if the verb can modify state.
    pub const fn is_write(self) -> bool {
        use KvVerb::{Cas, Delete, DeleteCas, DeleteTree, Lock, Set, Unlock};
        matches!(self, Set | Cas | Lock | Unlock | Delete | DeleteTree | DeleteCas)
    }
}

/// A transaction operation. For check-and-set verbs, the `ModifyIndex` of the supplied row is the
/// index that the stored row must have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOperation {
    /// A KV operation. Verbs that involve a lock use the session ID in the entry's `session` field.
    Kv(KvVerb, KvEntry),
    Node(CatalogVerb, Box<Node>),
    /// An operation on a service instance of the named node.
    Service(CatalogVerb, Str, Box<NodeService>),
    Check(CatalogVerb, Box<HealthCheck>),
    /// Destroys the session with this ID.
    #[serde(rename = "EndSession")]
    DestroySession(Tenancy, Str),
}

impl TxnOperation {
    /// Returns `true` if the operation can modify state.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Kv(verb, _) => verb.is_write(),
            Self::Node(verb, _) | Self::Service(verb, ..) | Self::Check(verb, _) => {
                *verb != CatalogVerb::Get
            }
            Self::DestroySession(..) => true,
        }
    }

    /// Returns `true` if the operation writes an instance that offers or calls a named port.
    pub fn uses_mesh_ports(&self) -> bool {
        matches!(self, Self::Service(CatalogVerb::Set | CatalogVerb::Cas, _, it) if it.uses_mesh_ports())
    }
}

/// A row returned by an operation. KV entries include their value only for reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnResult {
    #[serde(rename = "KV")]
    Kv(Arc<KvEntry>),
    Node(Arc<Node>),
    Service(Arc<NodeService>),
    Check(Arc<HealthCheck>),
}

/// The failure of an operation, which aborts its transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TxnError {
    /// Zero-based index of the operation.
    pub op_index: u32,
    pub what: String,
}

impl TxnError {
    /// Creates an error for the operation at `index`.
    pub fn new(index: usize, what: impl ToString) -> Self {
        Self { op_index: u32::try_from(index).unwrap_or(u32::MAX), what: what.to_string() }
    }
}
