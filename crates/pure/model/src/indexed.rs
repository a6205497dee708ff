//! Rows that record the Raft indexes of their creation and last modification.

use crate::{
    AutopilotConfig, HealthCheck, KvEntry, Namespace, Node, NodeService, Partition, PreparedQuery,
    Session,
    acl::{AuthMethod, BindingRule, Policy, Role, Token},
    catalog::VirtualAddress,
    connect::CaRoot,
    import_quota::ImportQuotaConfig,
    peering::{PeeringTerms, StoredPeering, TrustBundle},
};

/// A row with a `CreateIndex` and a `ModifyIndex`.
pub trait Indexed: Clone + PartialEq {
    /// Returns the create and modify indexes.
    fn indexes(&self) -> (u64, u64);

    fn set_indexes(&mut self, create: u64, modify: u64);

    /// Returns `true` if the rows are equal apart from their indexes.
    fn same_content(&self, other: &Self) -> bool {
        let (create, modify) = self.indexes();
        let mut other = other.clone();
        other.set_indexes(create, modify);
        *self == other
    }
}

impl Node {
    /// Returns `true` if registering `other` would leave this node unchanged. As in Consul, an
    /// absent map equals an empty one.
    pub fn is_unchanged_by(&self, other: &Self) -> bool {
        let tagged_addresses = self.tagged_addresses.clone();
        let meta = self.meta.clone();
        *tagged_addresses == *other.tagged_addresses
            && *meta == *other.meta
            && self.same_content(&Self { tagged_addresses, meta, ..other.clone() })
    }
}

macro_rules! indexed {
    ($($row:ty $(, in $field:ident)?;)*) => {
        $(impl Indexed for $row {
            fn indexes(&self) -> (u64, u64) {
                (self$(.$field)?.create_index, self$(.$field)?.modify_index)
            }

            fn set_indexes(&mut self, create: u64, modify: u64) {
                self$(.$field)?.create_index = create;
                self$(.$field)?.modify_index = modify;
            }
        })*
    };
}

indexed! {
    AutopilotConfig;
    ImportQuotaConfig;
    Node;
    NodeService;
    VirtualAddress;
    HealthCheck;
    KvEntry;
    Session;
    PreparedQuery;
    Partition;
    Namespace;
    StoredPeering, in peering;
    PeeringTerms;
    TrustBundle;
    CaRoot;
    AuthMethod;
    BindingRule;
    Policy;
    Role;
    Token;
}
