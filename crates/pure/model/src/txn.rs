//! Transactions: operations that are carried out together or not at all, and what they yield.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{HealthCheck, KvEntry, Node, NodeService, Str, Tenancy};

/// Number of operations that one transaction may have.
pub const MAX_OPERATIONS: usize = 128;

macro_rules! verbs {
    ($(#[$doc:meta])* $name:ident: $($(#[$of:meta])* $verb:ident = $word:literal,)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$of])* #[serde(rename = $word)] $verb,)*
        }

        impl $name {
            /// Reads the official word for it.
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
    /// What is done with a key.
    KvVerb:
    /// Writes it; whoever has locked it keeps the lock.
    Set = "set",
    /// Writes it if its `ModifyIndex` is the given one, 0 for "not there".
    Cas = "cas",
    /// Writes and locks it.
    Lock = "lock",
    /// Writes and unlocks it.
    Unlock = "unlock",
    /// Reads it.
    Get = "get",
    /// Reads it; one that is not there is empty.
    GetOrEmpty = "get-or-empty",
    /// Reads all that begin with it.
    GetTree = "get-tree",
    /// Fails unless it has the given `ModifyIndex`.
    CheckIndex = "check-index",
    /// Fails unless the given session holds it.
    CheckSession = "check-session",
    /// Fails if it is there.
    CheckNotExists = "check-not-exists",
    /// Deletes it.
    Delete = "delete",
    /// Deletes all that begin with it.
    DeleteTree = "delete-tree",
    /// Deletes it if its `ModifyIndex` is the given one.
    DeleteCas = "delete-cas",
}

verbs! {
    /// What is done with a node, an instance or a check.
    CatalogVerb:
    /// Reads it.
    Get = "get",
    /// Writes it.
    Set = "set",
    /// Writes it if its `ModifyIndex` is the given one, 0 for "not there".
    Cas = "cas",
    /// Deletes it.
    Delete = "delete",
    /// Deletes it if its `ModifyIndex` is the given one.
    DeleteCas = "delete-cas",
}

impl KvVerb {
    /// Whether it may change something.
    pub const fn is_write(self) -> bool {
        use KvVerb::{Cas, Delete, DeleteCas, DeleteTree, Lock, Set, Unlock};
        matches!(self, Set | Cas | Lock | Unlock | Delete | DeleteTree | DeleteCas)
    }
}

/// One operation. The `ModifyIndex` of a row is the one that the operation compares with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnOperation {
    /// About a key. The session in it is that of the operation.
    Kv(KvVerb, KvEntry),
    /// About a node.
    Node(CatalogVerb, Box<Node>),
    /// About an instance on the node of this name.
    Service(CatalogVerb, Str, Box<NodeService>),
    /// About a check.
    Check(CatalogVerb, Box<HealthCheck>),
    /// Ends the session with this id.
    EndSession(Tenancy, Str),
}

impl TxnOperation {
    /// Whether it may change something.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Kv(verb, _) => verb.is_write(),
            Self::Node(verb, _) | Self::Service(verb, ..) | Self::Check(verb, _) => {
                *verb != CatalogVerb::Get
            }
            Self::EndSession(..) => true,
        }
    }
}

/// A row that an operation yields. Keys have their values only if they were asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is a row of the noun of its name")]
pub enum TxnResult {
    #[serde(rename = "KV")]
    Kv(Arc<KvEntry>),
    Node(Arc<Node>),
    Service(Arc<NodeService>),
    Check(Arc<HealthCheck>),
}

/// Why an operation, and with it the transaction, was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TxnError {
    /// Which operation, from 0.
    pub op_index: u32,
    /// What was wrong.
    pub what: String,
}

impl TxnError {
    /// The error of the operation at this place.
    pub fn new(place: usize, what: impl ToString) -> Self {
        Self { op_index: u32::try_from(place).unwrap_or(u32::MAX), what: what.to_string() }
    }
}
